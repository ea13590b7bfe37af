/** Opens plaintext connections for clients that have a single endpoint. */
import type { Socket } from "node:net";
import { connectTcp, type Endpoint } from "../platform/base/index.js";

/** Returns a socket that is still connecting. A failure arrives as its "error" event. */
export function connectPlain({ host, port, path }: Endpoint): Socket {
  return path === undefined
    ? connectTcp({ host, port, noDelay: true })
    : process.getBuiltinModule("node:net").connect({ path });
}
