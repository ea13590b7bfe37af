/**
 * Makes a Unix socket reachable through a file descriptor instead of a file. See `native/core/src/sys/fd_socket.rs`.
 *
 * Thread: any.
 */
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { pinSocketToFd(path: string, descriptor: number): void };

/**
 * Makes `/proc/self/fd/<descriptor>` refer to the socket at `path`, and unlinks `path`. The caller must have opened
 * `descriptor` as a placeholder for this purpose. Linux only.
 */
export const pinSocketToFd: (path: string, descriptor: number) => void = native.pinSocketToFd;
