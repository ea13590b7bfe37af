/** A certificate, key or revocation list cannot be used. The message matches Go's. */
export class TlsError extends Error {
  override readonly name = "TlsError";
}
