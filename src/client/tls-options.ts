/** The TLS options of our clients. */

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
