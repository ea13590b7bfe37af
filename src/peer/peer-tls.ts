/**
 * Connections with other members by TLS. Threads of the addon speak it, and shake hands; what is here are the plain ends.
 * They start with the first connection or listener.
 */
import { Socket, type OnReadOpts } from "node:net";
import { assert, type Logger } from "../platform/base/index.js";
import { tlsDialConfig, TlsSockets, type TlsDialConfig } from "../platform/native/index.js";
import {
  peerDialConfig,
  listenConfig,
  logRejected,
  anonymousDialConfig,
  type TlsFiles,
} from "../platform/tls/index.js";

interface Destination {
  readonly host: string;
  readonly port: number;
  /** From where, if it matters. */
  readonly localAddress?: string;
}

export class PeerTls {
  readonly #files: TlsFiles | null;
  readonly #logger: Logger;
  #sockets: TlsSockets | null = null;
  #dialConfig: TlsDialConfig | null = null;
  /** Who gets the clients of each listener. */
  readonly #accept: ((socket: Socket) => void)[] = [];
  /** Connections that this member has made, by their numbers. */
  readonly #dialed = new Map<number, Socket>();

  /** `files`: our peer certificate and the CAs that verify peers. If null, present none and use the system CAs. */
  constructor(files: TlsFiles | null, logger: Logger) {
    this.#files = files;
    this.#logger = logger;
  }

  /** The port. `accept` gets each connection that is let in. Throws EdgeListenError. */
  listen({ host, port }: { host: string; port: number }, accept: (socket: Socket) => void): number {
    assert(this.#files !== null, "peer: TLS without a certificate");
    const bound = this.#ensureStarted().listen(host, port, !this.#files.settings.skipsSanVerification);
    this.#accept.push(accept);
    return Number(bound.slice(bound.lastIndexOf(":") + 1));
  }

  /** What is written waits until the handshake is over. */
  dial({ host, port, localAddress }: Destination, onread?: OnReadOpts): Socket {
    try {
      const destination = { host, port, path: null, serverName: host, localAddress: localAddress ?? null };
      const { dial, fd } = this.#ensureStarted().dial(destination, this.#dialConfig!);
      const socket = new Socket({ fd, readable: true, writable: true, ...(onread && { onread }) });
      this.#dialed.set(dial, socket);
      return socket.on("close", () => this.#dialed.delete(dial));
    } catch (error) {
      // The system has no socket left: that comes as an event, as with any connection.
      return new Socket().destroy(error as Error);
    }
  }

  close(): void {
    this.#sockets?.close();
  }

  #ensureStarted(): TlsSockets {
    if (this.#sockets !== null) return this.#sockets;
    const files = this.#files;
    this.#dialConfig = tlsDialConfig(
      files === null ? anonymousDialConfig() : peerDialConfig(files.settings, files.material),
    );
    const sockets = new TlsSockets(files && listenConfig(files.settings, files.material), () => this.#drainEvents());
    files?.onChange((changed) => {
      // Either call can throw, and then nothing has changed.
      const dialConfig = tlsDialConfig(peerDialConfig(files.settings, changed));
      sockets.setTls(listenConfig(files.settings, changed));
      this.#dialConfig = dialConfig;
    });
    return (this.#sockets = sockets);
  }

  #drainEvents(): void {
    const { accepted, rejected, failed } = this.#sockets!.takeEvents();
    for (const { dial, error } of failed) this.#dialed.get(dial)?.destroy(error);
    for (const one of rejected) logRejected(this.#logger, "peer", one);
    for (const { fd, listener, remote } of accepted) {
      const socket = new Socket({ fd, readable: true, writable: true });
      // Of a Unix socket Node knows none.
      Object.defineProperty(socket, "remoteAddress", { value: remote.slice(0, remote.lastIndexOf(":")) });
      this.#accept[listener]!(socket);
    }
  }
}
