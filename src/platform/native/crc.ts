/**
 * Computes CRC32C (Castagnoli), with hardware acceleration where available.
 *
 * Thread: any.
 */
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { crc32c(crc: number, bytes: Uint8Array): number };

/** Extends the checksum `crc` with `bytes`. Pass 0 to start a new checksum. */
export function crc32c(crc: number, bytes: Uint8Array): number {
  return native.crc32c(crc, bytes);
}
