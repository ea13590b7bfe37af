/**
 * Writes with a timeout, so that a stalled reader of the log output cannot block the server. See
 * `native/core/src/sys/bounded_write.rs`.
 *
 * Thread: any.
 */
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { writeBounded(file: number, bytes: Uint8Array, waitMs: number): number };

/**
 * Writes as much as the file descriptor accepts, waiting up to `waitMs` (-1 for no limit) for each 4 KiB. Returns the
 * number of bytes written.
 */
export const writeBounded: (file: number, bytes: Uint8Array, waitMs: number) => number = native.writeBounded;
