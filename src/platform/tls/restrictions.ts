/**
 * Rejects TLS settings that are meant to restrict access, but would leave a port open. etcd starts with all of them.
 * Each function throws a TlsError that names the setting.
 */
import type { EtcdUrl } from "../base/index.js";
import type { TlsSettings } from "./settings.js";
import { TlsError } from "./tls-error.js";

const flagNames = {
  client: {
    clientCertAuth: "--client-cert-auth",
    trustedCaFile: "--trusted-ca-file",
    crlFile: "--client-crl-file",
    allowedCommonNames: "allowed-cn",
    allowedHostnames: "--client-cert-allowed-hostname",
  },
  peer: {
    clientCertAuth: "--peer-client-cert-auth",
    trustedCaFile: "--peer-trusted-ca-file",
    crlFile: "--peer-crl-file",
    allowedCommonNames: "--peer-cert-allowed-cn",
    allowedHostnames: "--peer-cert-allowed-hostname",
  },
} as const;

type Restriction = keyof typeof flagNames.client;

const certificateFilters = ["crlFile", "allowedCommonNames", "allowedHostnames"] as const;

function rejectAny(settings: TlsSettings, restrictions: readonly Restriction[], problem: string): void {
  for (const restriction of restrictions) {
    const value = settings[restriction];
    if (value === true || (value !== false && value.length > 0))
      throw new TlsError(`${flagNames[settings.side][restriction]} ${problem}`);
  }
}

/** A mix of listeners is allowed, because an additional http:// URL on localhost is common. */
export function requireTlsListener(settings: TlsSettings, urls: readonly EtcdUrl[]): void {
  const { side } = settings;
  if (urls.some(({ scheme }) => scheme === "https" || scheme === "unixs")) return;
  // The other settings also apply to outgoing connections, as while a cluster changes from http:// to https://.
  const restrictions = ["clientCertAuth", ...(side === "client" ? certificateFilters : [])] as const;
  rejectAny(settings, restrictions, `has no effect without TLS; use https:// in --listen-${side}-urls, or remove it`);
}

/** Checks the settings of a side that has a certificate file. */
export function requireTrustedCas(settings: TlsSettings, environment: NodeJS.ProcessEnv = {}): void {
  if (settings.trustedCaFile !== "") return;
  const caFlag = flagNames[settings.side].trustedCaFile;
  // The listener then requests no certificate, so there is none to check.
  if (!settings.clientCertAuth) rejectAny(settings, certificateFilters, `has no effect without ${caFlag}`);
  // Either variable alone replaces only a part of the system's trust store.
  if (!environment["SSL_CERT_FILE"] || !environment["SSL_CERT_DIR"])
    rejectAny(settings, ["clientCertAuth"], `requires ${caFlag}; without it, every public CA would be trusted`);
}

/** Checks the settings of a side that uses auto TLS. */
export function requireNoVerification(settings: TlsSettings): void {
  const flag = settings.side === "peer" ? "--peer-auto-tls" : "--auto-tls";
  const problem = `has no effect with ${flag}, which verifies no certificates; provide a certificate and key, or remove it`;
  rejectAny(settings, ["clientCertAuth", "trustedCaFile", ...certificateFilters], problem);
}
