/**
 * Decodes like Go's base64.StdEncoding: padding is required and newlines are ignored. Returns null if `text` is
 * malformed.
 */
export function decodeBase64(text: string): Uint8Array | null {
  const letters = text.replaceAll(/[\r\n]/g, "");
  const isValid = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/.test(letters);
  return isValid ? new Uint8Array(Buffer.from(letters, "base64")) : null;
}
