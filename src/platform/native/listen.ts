/** Opens TCP listeners for Node's servers, so that they bind the same addresses, with the same options, as the edge. */
import type { HostPort } from "../base/index.js";
import { addon } from "./addon.js";
import { listenError } from "./edge.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  listenTcp(host: string, port: number, reusePort: boolean): number;
  reserveTcp(host: string, port: number, fd: number | undefined): void;
};

/** Returns the argument for `server.listen`, which takes ownership of the socket. Throws EdgeListenError. */
export function listenTcp({ host, port }: HostPort, reusePort = false): { readonly fd: number } {
  try {
    return { fd: native.listenTcp(host, port, reusePort) };
  } catch (error) {
    throw listenError(error);
  }
}

/**
 * Listens on an address, if possible. The next listener for the same host and port takes over the waiting connections.
 * `fd` is a socket that already listens there, which the caller must no longer use.
 */
export function reserveTcp({ host, port }: HostPort, fd?: number): void {
  native.reserveTcp(host, port, fd);
}
