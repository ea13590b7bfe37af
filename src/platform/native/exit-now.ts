/**
 * Immediate process exit, for when nothing more may be written to disk.
 *
 * Thread: any.
 */
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { exitNow(code: number): never };

/**
 * Exits with `code` without running any exit handlers, cleanup hooks or library flushes. Use it after a failed disk
 * write: LMDB's cleanup would sync again, and that sync could report success for data that the first one lost.
 */
export const exitNow: (code: number) => never = native.exitNow;
