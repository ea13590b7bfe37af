/**
 * Writes that no reader can hold up, for logs; `native/core/src/sys/bounded_write.rs` says how.
 * Thread: any.
 */
import { addon } from "./addon.js";

// The addon is built from this tree, or published with this version.
const native = addon as { writeBounded(file: number, bytes: Uint8Array, waitMs: number): number };

/** Writes what the open file takes, waiting up to `waitMs` (-1: without end) for each 4 KiB; returns how many bytes that were. */
export const writeBounded: (file: number, bytes: Uint8Array, waitMs: number) => number = native.writeBounded;
