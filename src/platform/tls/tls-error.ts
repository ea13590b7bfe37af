/** Certificates, keys or lists that cannot be used; worded as Go words it. */
export class TlsError extends Error {
  override readonly name = "TlsError";
}
