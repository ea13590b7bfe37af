/** Loads the TLS dialer on first use, so that a plaintext client does not pay for it at startup. */
import type { Socket } from "node:net";
import type { Address } from "./core/index.js";
import type { TlsDialer } from "./tls-dialer.js";
import type { TlsOptions } from "./tls-options.js";

/** Rejects, with Go's wording, if the certificate, the key or the CAs are unusable. */
export async function loadTlsDialer(options: TlsOptions = {}, protocol: "h2" | "http/1.1" = "h2"): Promise<TlsDialer> {
  const { TlsDialer } = await import("./tls-dialer.js");
  return new TlsDialer(options, protocol);
}

/** Returns a function that opens TLS connections for gRPC. */
export function secureDialer(options: TlsOptions | undefined): (address: Address) => Promise<Socket> {
  let dialer: Promise<TlsDialer> | undefined;
  return async (address) => (await (dialer ??= loadTlsDialer(options))).connect(address);
}

/** Returns why the options are unusable, if they are. Commands call this to fail at once rather than at a timeout. */
export async function tlsOptionsError(options: TlsOptions | undefined): Promise<string | undefined> {
  if (options === undefined) return undefined;
  // The dialer would treat an empty file as no certificate.
  if (options.cert?.length === 0) return "tls: failed to find any PEM data in certificate input";
  return loadTlsDialer(options).then(
    () => undefined,
    (error: unknown) => (error as Error).message,
  );
}
