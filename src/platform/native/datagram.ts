/**
 * Sends datagrams to Unix sockets, for systemd's readiness notification and its journal. Implemented in
 * `native/core/src/sys/datagram.rs`.
 *
 * Thread: any.
 */
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { sendDatagram(socket: string, datagram: Uint8Array, waitMs: number): boolean };

/** Maximum time to wait if the service manager's queue is full. */
const managerWaitMs = 5000;

/**
 * Sends a datagram to `socket`, which is a path or `@` followed by an abstract name. Returns false if the socket's
 * queue stays full for `waitMs`, and throws if there is no listener. An empty datagram is not sent; it only checks for
 * a listener.
 */
export const sendDatagram: (socket: string, datagram: Uint8Array, waitMs: number) => boolean = native.sendDatagram;

/** Sends `state`, such as "READY=1", to the socket named by NOTIFY_SOCKET. Throws if it cannot be delivered. */
export function notifyServiceManager(socket: string, state: string): void {
  if (!sendDatagram(socket, Buffer.from(state), managerWaitMs))
    throw new Error("timed out: the service manager is not reading its socket");
}
