/**
 * Forwards the traffic between members, and withholds that of isolated ones. A member names itself in the X-PeerURLs
 * header of each Raft request.
 */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";

export interface Route {
  /** The member's advertised peer URL, at which the proxy listens. */
  readonly url: string;
  /** The port on which the member listens. */
  readonly port: number;
}

interface Link {
  /** The peer URLs of the two ends, as far as they are known. */
  readonly ends: readonly (string | undefined)[];
  readonly sockets: readonly Socket[];
  isCut: boolean;
}

export class PeerProxy {
  readonly #links = new Set<Link>();
  #isolated: readonly (string | undefined)[] = [];

  async listen(route: Route): Promise<void> {
    const server = createServer({ noDelay: true }, (socket) => {
      socket.on("error", () => {}).once("data", (head: Buffer) => this.#link(socket, head, route));
    });
    await once(server.listen(Number(new URL(route.url).port), "127.0.0.1"), "listening");
  }

  /** Replaces the set of isolated members. Their connections go silent, and are closed when the partition ends. */
  isolate(urls: readonly string[]): void {
    this.#isolated = urls;
    for (const link of this.#links) {
      const isCut = link.ends.some((end) => this.#isolated.includes(end));
      if (link.isCut && !isCut) this.#close(link);
      else if (isCut) for (const socket of link.sockets) socket.unpipe().pause();
      link.isCut = isCut;
    }
  }

  #link(caller: Socket, head: Buffer, { url, port }: Route): void {
    const from = /\r\nx-peerurls: *([^,\r]+)/i.exec(head.toString("latin1"))?.[1];
    const member = connect({ port, host: "127.0.0.1", noDelay: true }).on("error", () => {});
    const ends = [from, url];
    const link = { ends, sockets: [caller, member], isCut: ends.some((end) => this.#isolated.includes(end)) };
    this.#links.add(link);
    for (const socket of link.sockets) socket.once("close", () => link.isCut || this.#close(link));
    if (link.isCut) return void caller.pause();
    member.write(head);
    caller.pipe(member).pipe(caller);
  }

  #close(link: Link): void {
    this.#links.delete(link);
    for (const socket of link.sockets) socket.destroy();
  }
}
