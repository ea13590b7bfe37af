/**
 * Reserves loopback ports against other test processes. A block belongs to the process that listens on its first port,
 * so the others stay reserved while a member is down. The range is above Linux's default ephemeral ports.
 */
import { createServer, type Server } from "node:net";

const portMin = 61_000;
const portsPerBlock = 4;
const blockCount = Math.floor((65_536 - portMin) / portsPerBlock);

export interface PortBlock {
  readonly client: number;
  /** The port on which the member listens for peers. */
  readonly peer: number;
  /** The port of the proxy in front of `peer`. */
  readonly peerProxy: number;
  release(): void;
}

/** Returns null if the port is in use. */
function listen(port: number): Promise<Server | null> {
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy()).unref();
    server.once("error", (error: NodeJS.ErrnoException) =>
      error.code === "EADDRINUSE" ? resolve(null) : reject(error),
    );
    // In a worker of node:cluster, a port would otherwise be shared with the other workers.
    server.listen({ port, host: "127.0.0.1", exclusive: true }, () => resolve(server));
  });
}

async function isFree(port: number): Promise<boolean> {
  const server = await listen(port);
  if (server !== null) await new Promise((resolve) => server.close(resolve));
  return server !== null;
}

export async function reservePorts(): Promise<PortBlock> {
  const from = Math.floor(Math.random() * blockCount);
  for (let i = 0; i < blockCount; i++) {
    const first = portMin + ((from + i) % blockCount) * portsPerBlock;
    const holder = await listen(first);
    if (holder === null) continue;
    const block = { client: first + 1, peer: first + 2, peerProxy: first + 3, release: () => void holder.close() };
    if ((await Promise.all([block.client, block.peer, block.peerProxy].map(isFree))).every(Boolean)) return block;
    holder.close();
  }
  throw new Error(`no free ports between ${portMin} and 65535`);
}
