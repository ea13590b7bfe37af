/** The TLS options of our clients. */
import type { TlsDialer } from "./tls-dialer.js";

/** Certificates and key are the contents of PEM files. */
export interface TlsOptions {
  /** The trusted CAs. Default: the system's trust store. */
  readonly ca?: Uint8Array | string | undefined;
  readonly cert?: Uint8Array | string | undefined;
  readonly key?: Uint8Array | string | undefined;
  /** The host that the server's certificate must be valid for. Default: the endpoint's. */
  readonly serverName?: string | undefined;
  readonly skipVerify?: boolean | undefined;
}

/** Rejects, with Go's wording, if the certificate, the key or the CAs are unusable. */
export async function loadTlsDialer(options: TlsOptions = {}, protocol: "h2" | "http/1.1" = "h2"): Promise<TlsDialer> {
  const { TlsDialer } = await import("./tls-dialer.js");
  return new TlsDialer(options, protocol);
}

/** Returns why the options are unusable, if they are. Commands call this to fail at once rather than at a timeout. */
export async function tlsOptionsFault(options: TlsOptions | undefined): Promise<string | undefined> {
  if (options === undefined) return undefined;
  // The dialer would treat an empty file as no certificate.
  if (options.cert?.length === 0) return "tls: failed to find any PEM data in certificate input";
  return loadTlsDialer(options).then(
    () => undefined,
    (error: unknown) => (error as Error).message,
  );
}
