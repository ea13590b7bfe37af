/**
 * Single datagrams to sockets of this machine, which `native/core/src/sys/datagram.rs` sends: to systemd, and to its
 * journal.
 * Thread: any.
 */
import { addon } from "./addon.js";

// The addon is built from this tree, or published with this version.
const native = addon as { sendDatagram(socket: string, datagram: Uint8Array, waitMs: number): boolean };

/** How long a service manager whose queue is full is waited for. */
const managerWaitMs = 5000;

/**
 * Sends it to a socket, given by its path or by `@` and its abstract name. False: there was no room for it within `waitMs`.
 * An empty one is not sent: it only shows whether somebody listens. Throws when nobody does.
 */
export const sendDatagram: (socket: string, datagram: Uint8Array, waitMs: number) => boolean = native.sendDatagram;

/** Sends `state`, such as "READY=1", to the socket that NOTIFY_SOCKET names. Throws when nobody takes it. */
export function notifyServiceManager(socket: string, state: string): void {
  if (!sendDatagram(socket, Buffer.from(state), managerWaitMs))
    throw new Error("timed out: the service manager is not reading its socket");
}
