/**
 * A network between members that delays what one sends to another, or holds it back in one direction or both. A proxy
 * lies before each peer port; members tell with each request which peer URLs are their own, and so who has connected.
 * What is held back is not lost, as TCP would send it again: it arrives when the way is free.
 */
import { connect, createServer, type Server, type Socket } from "node:net";

/** The way from one member to another, each named by its peer URL. */
interface Link {
  readonly from: string;
  readonly to: string;
}

/** Kept for one connection in one direction before its sender has to wait. */
const heldBytesMax = 1 << 20;
const headBytesMax = 1 << 16;

/** One direction of one connection. */
class Forwarder {
  /** null: the sender has closed. */
  readonly #waiting: { readonly bytes: Buffer | null; readonly dueMs: number }[] = [];
  readonly #source: Socket;
  readonly #target: Socket;
  readonly #network: FaultyNetwork;
  readonly #link: Link | null;
  #bytes = 0;
  #timer: NodeJS.Timeout | null = null;

  constructor(source: Socket, target: Socket, network: FaultyNetwork, link: Link | null) {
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

  /** Passes on what may go. */
  pump(): void {
    const isOpen = this.#link === null || !this.#network.isCut(this.#link);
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
  /** Every piece takes so long, also of a member that does not say who it is, as when it asks whether another one is there. */
  delayMs = 0;
  /** By peer URL. */
  readonly #proxies = new Map<
    string,
    { readonly server: Server; readonly port: number; readonly clients: Set<Socket> }
  >();
  readonly #forwarders = new Set<Forwarder>();
  readonly #sockets = new Set<Socket>();
  readonly #cuts = new Set<string>();

  /** Takes connections at `url` and passes them on to the port at which that member listens. */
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

  /** Closes and refuses the connections to `url` until `during` settles. Those that its member dials keep working. */
  async refuseConnections(url: string, during: () => Promise<unknown>): Promise<void> {
    const { server, port, clients } = this.#proxies.get(url)!;
    server.close();
    for (const socket of clients) socket.destroy();
    await during();
    await this.listen(url, port);
  }

  /** Holds back all that `from` sends to `to`. */
  cut(from: string, to: string): void {
    this.#cuts.add(`${from} ${to}`);
  }

  /** All ways are free, and nothing is delayed. */
  heal(): void {
    this.#cuts.clear();
    this.delayMs = 0;
    for (const forwarder of this.#forwarders) forwarder.pump();
  }

  isCut({ from, to }: Link): boolean {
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
      // Whatever ends a connection is passed on as its end.
      socket.on("error", () => {});
      socket.once("close", () => this.#sockets.delete(socket));
    }
    let head = Buffer.alloc(0);
    const onHead = (bytes: Buffer): void => {
      head = Buffer.concat([head, bytes]);
      if (!head.includes("\r\n\r\n") && head.length < headBytesMax) return;
      client.off("data", onHead);
      const [, from] = /\r\nx-peerurls: *([^,\r]+)/i.exec(head.toString("latin1")) ?? [];
      const toMember = new Forwarder(client, member, this, from === undefined ? null : { from, to });
      const toClient = new Forwarder(member, client, this, from === undefined ? null : { from: to, to: from });
      for (const forwarder of [toMember, toClient]) this.#forwarders.add(forwarder);
      // An end that is held back is still to be passed on.
      member.once("close", () => this.#forwarders.delete(toMember));
      client.once("close", () => this.#forwarders.delete(toClient));
      toMember.add(head);
    };
    client.on("data", onHead);
    // Before it is known who has connected, nothing holds back that one side has closed.
    const endBoth = (): void => {
      if (client.listeners("data").includes(onHead)) for (const socket of [client, member]) socket.destroy();
    };
    for (const socket of [client, member]) socket.once("close", endBoth);
  }
}
