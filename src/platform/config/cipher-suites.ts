/**
 * Maps the Go cipher suite names used by --cipher-suites to IANA numbers. As in Go, the TLS 1.3 suites are always
 * enabled. Of the TLS 1.2 suites, only those still considered secure are supported: the TLS library does not implement
 * Go's CBC, RC4 and 3DES suites, or RSA key exchange.
 */

/** IANA numbers of the supported suites. */
const supportedSuites: Readonly<Record<string, number>> = {
  TLS_AES_128_GCM_SHA256: 0x1301,
  TLS_AES_256_GCM_SHA384: 0x1302,
  TLS_CHACHA20_POLY1305_SHA256: 0x1303,
  TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256: 0xc02b,
  TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384: 0xc02c,
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256: 0xc02f,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384: 0xc030,
  TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256: 0xcca8,
  TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256: 0xcca9,
};

/** Suites that Go accepts but etcd-ts does not implement. */
const goOnlySuites: ReadonlySet<string> = new Set([
  "TLS_RSA_WITH_RC4_128_SHA",
  "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
  "TLS_RSA_WITH_AES_128_CBC_SHA",
  "TLS_RSA_WITH_AES_256_CBC_SHA",
  "TLS_RSA_WITH_AES_128_CBC_SHA256",
  "TLS_RSA_WITH_AES_128_GCM_SHA256",
  "TLS_RSA_WITH_AES_256_GCM_SHA384",
  "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
  "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
  "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
  "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
  "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
  "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
  "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
  "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
  "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
]);

/** Returns why a list cannot be used: it has an unknown name, or no suite that is implemented. */
export function cipherSuitesError(names: readonly string[]): string | undefined {
  const missing = unsupportedCipherSuites(names);
  const unknown = missing.find((name) => !goOnlySuites.has(name));
  if (unknown !== undefined) return `unexpected TLS cipher suite ${JSON.stringify(unknown)}`;
  if (names.length === 0 || missing.length < names.length) return undefined;
  return `none of the cipher suites ${missing.join(", ")} is supported: add an ECDHE suite with GCM or CHACHA20_POLY1305`;
}

/** The log message for a list of which only a part is used. */
export const unsupportedCipherSuitesMessage = "ignoring unsupported cipher suites";

export function unsupportedCipherSuites(names: readonly string[]): string[] {
  return names.filter((name) => cipherSuiteId(name) === undefined);
}

/** Returns the IANA numbers of the supported suites in a list. */
export function cipherSuiteIds(names: readonly string[]): number[] {
  return names.flatMap((name) => cipherSuiteId(name) ?? []);
}

function cipherSuiteId(name: string): number | undefined {
  // Go also knows two suites by older names, without the hash.
  const id =
    supportedSuites[name] ?? (name.endsWith("_CHACHA20_POLY1305") ? supportedSuites[`${name}_SHA256`] : undefined);
  return typeof id === "number" ? id : undefined;
}
