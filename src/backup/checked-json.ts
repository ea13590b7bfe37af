/** Small JSON files with a checksum, so that corruption is never mistaken for content. */
import { crc32c } from "../platform/native/index.js";

const checksumOf = (content: unknown): number => crc32c(0, Buffer.from(JSON.stringify(content)));

export function encodeCheckedJson(content: object): Uint8Array {
  return Buffer.from(`${JSON.stringify({ crc32c: checksumOf(content), content })}\n`);
}

/** Returns the content, or null if the file is corrupt. */
export function decodeCheckedJson(bytes: Uint8Array): unknown {
  try {
    const file = JSON.parse(Buffer.from(bytes).toString()) as { readonly crc32c: unknown; readonly content: unknown };
    return file.crc32c === checksumOf(file.content) ? file.content : null;
  } catch {
    return null;
  }
}
