/**
 * A network between real member processes that can delay traffic or block it in one or both directions. A proxy sits in
 * front of each peer port, and identifies the sender by the X-PeerURLs header that members send with Raft messages.
 * Blocked data is not lost: it is delivered once the link is restored, as TCP retransmission would do.
 */
import { connect, createServer, type Server, type Socket } from "node:net";

/** A directed link between two members, each identified by its peer URL, or by "" if it is unknown. */
interface Link {
  readonly from: string;
  readonly to: string;
}

/** Maximum number of bytes buffered per connection and direction before the sender is paused. */
const heldBytesMax = 1 << 20;
const headBytesMax = 1 << 16;

/** Forwards one direction of one connection. */
class Forwarder {
  /** Chunks waiting to be forwarded. Null `bytes` means that the sender has closed the connection. */
  readonly #waiting: { readonly bytes: Buffer | null; readonly dueMs: number }[] = [];
  readonly #source: Socket;
  readonly #target: Socket;
  readonly #network: FaultyNetwork;
  readonly #link: () => Link;
  #bytes = 0;
  #timer: NodeJS.Timeout | null = null;

  constructor(source: Socket, target: Socket, network: FaultyNetwork, link: () => Link) {
    this.#source = source;
    this.#target = target;
    this.#network = network;
    this.#link = link;
    source.on("data", (bytes: Buffer) => this.add(bytes));
    source.once("close", () => this.add(null));
    target.on("drain", () => this.pump());
    target.once("close", () => this.#timer !== null && clearTimeout(this.#timer));
  }

  add(bytes: Buffer | null): void {
    this.#waiting.push({ bytes, dueMs: performance.now() + this.#network.delayMs });
    this.#bytes += bytes?.length ?? 0;
    this.pump();
  }

  /** Forwards the chunks that are due, unless the link is cut. */
  pump(): void {
    const isOpen = !this.#network.isCut(this.#link);
    while (isOpen && !this.#target.writableNeedDrain && this.#waiting.length > 0) {
      const [{ bytes, dueMs }] = this.#waiting as [{ bytes: Buffer | null; dueMs: number }];
      const waitMs = dueMs - performance.now();
      if (waitMs > 0) {
        this.#timer ??= setTimeout(() => {
          this.#timer = null;
          this.pump();
        }, waitMs);
        break;
      }
      this.#waiting.shift();
      this.#bytes -= bytes?.length ?? 0;
      if (bytes === null) this.#target.destroy();
      else this.#target.write(bytes);
    }
    if (this.#bytes > heldBytesMax) this.#source.pause();
    else this.#source.resume();
  }
}

export class FaultyNetwork {
  /**
   * Delay added to every chunk. It also applies to connections that do not identify their sender, such as peer probes.
   */
  delayMs = 0;
  /** Returns the peer URL of the sender of a connection without X-PeerURLs. If that is "", it passes every partition. */
  senderOf: (senderPort: number, proxyPort: number) => string = () => "";
  /** Proxies by peer URL. */
  readonly #proxies = new Map<
    string,
    { readonly server: Server; readonly port: number; readonly clients: Set<Socket> }
  >();
  readonly #forwarders = new Set<Forwarder>();
  readonly #sockets = new Set<Socket>();
  readonly #cuts = new Set<string>();

  /** Accepts connections at `url` and forwards them to the port on which that member listens. */
  async listen(url: string, port: number): Promise<void> {
    const clients = new Set<Socket>();
    const server = createServer((socket) => {
      clients.add(socket.once("close", () => clients.delete(socket)));
      this.#accept(socket, url, port);
    });
    this.#proxies.set(url, { server, port, clients });
    const { hostname, port: own } = new URL(url);
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject);
      server.listen(Number(own), hostname, resolve);
    });
  }

  /** Closes and refuses connections to `url` until `during` settles. The member's outgoing connections keep working. */
  async refuseConnections(url: string, during: () => Promise<unknown>): Promise<void> {
    const { server, port, clients } = this.#proxies.get(url)!;
    server.close();
    for (const socket of clients) socket.destroy();
    await during();
    await this.listen(url, port);
  }

  /** Blocks everything that `from` sends to `to`. */
  cut(from: string, to: string): void {
    this.#cuts.add(`${from} ${to}`);
  }

  /** Restores all links and removes the delay. */
  heal(): void {
    this.#cuts.clear();
    this.delayMs = 0;
    for (const forwarder of this.#forwarders) forwarder.pump();
  }

  /** Calls `link` only during a partition, because identifying a sender can be slow. */
  isCut(link: () => Link): boolean {
    if (this.#cuts.size === 0) return false;
    const { from, to } = link();
    return this.#cuts.has(`${from} ${to}`);
  }

  close(): void {
    for (const { server } of this.#proxies.values()) server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #accept(client: Socket, to: string, port: number): void {
    const member = connect({ port, host: "127.0.0.1", noDelay: true });
    client.setNoDelay(true);
    for (const socket of [client, member]) {
      this.#sockets.add(socket);
      // Ignore errors: the close that follows is forwarded.
      socket.on("error", () => {});
      socket.once("close", () => this.#sockets.delete(socket));
    }
    let head = Buffer.alloc(0);
    const onHead = (bytes: Buffer): void => {
      head = Buffer.concat([head, bytes]);
      if (!head.includes("\r\n\r\n") && head.length < headBytesMax) return;
      client.off("data", onHead);
      let [, sender] = /\r\nx-peerurls: *([^,\r]+)/i.exec(head.toString("latin1")) ?? [];
      const from = (): string => (sender ??= this.senderOf(client.remotePort ?? 0, client.localPort ?? 0));
      const toMember = new Forwarder(client, member, this, () => ({ from: from(), to }));
      const toClient = new Forwarder(member, client, this, () => ({ from: to, to: from() }));
      for (const forwarder of [toMember, toClient]) this.#forwarders.add(forwarder);
      // Keep a forwarder until its target closes, because it may still have a blocked close to deliver.
      member.once("close", () => this.#forwarders.delete(toMember));
      client.once("close", () => this.#forwarders.delete(toClient));
      toMember.add(head);
    };
    client.on("data", onHead);
    // Until the sender is identified, a close on either side is propagated immediately.
    const endBoth = (): void => {
      if (client.listeners("data").includes(onHead)) for (const socket of [client, member]) socket.destroy();
    };
    for (const socket of [client, member]) socket.once("close", endBoth);
  }
}
