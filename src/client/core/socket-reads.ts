/** Reads a socket without Node's readable stream, which allocates 64 KiB for every read. */
import type { OnReadOpts, Socket } from "node:net";

const readBytes = 64 << 10;
/** Bun and Deno do not implement the `onread` option in every version. */
const supportsOnread = !("bun" in process.versions || "deno" in process.versions);

/** Opens a socket with `connect`, which must pass on the options. It emits "data" events, but cannot be piped. */
export function withDirectReads(connect: (options: { onread?: OnReadOpts }) => Socket): Socket {
  const buffer = Buffer.allocUnsafe(readBytes);
  const callback = (length: number): boolean => {
    const chunk = Buffer.allocUnsafe(length);
    buffer.copy(chunk, 0, 0, length);
    socket.emit("data", chunk);
    return true;
  };
  const socket = connect(supportsOnread ? { onread: { buffer, callback } } : {});
  return socket;
}
