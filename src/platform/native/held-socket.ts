/**
 * Unix sockets without a file; see `native/core/src/sys/fd_socket.rs`.
 * Thread: any.
 */
import { addon } from "./addon.js";

// The addon is built from this tree, or published with this version.
const native = addon as { pinSocketToFd(path: string, descriptor: number): void };

/**
 * Has `/proc/self/fd/<descriptor>` lead to the socket at `path`, and removes its file. The descriptor is one that was
 * opened for this. Linux only.
 */
export const pinSocketToFd: (path: string, descriptor: number) => void = native.pinSocketToFd;
