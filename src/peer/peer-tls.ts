/**
 * TLS connections with peers. Threads in the Rust addon perform the handshakes and the encryption, and exchange the
 * plaintext with this module through Unix sockets. The threads start with the first connection or listener.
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
  /** Source address. By default the OS chooses. */
  readonly localAddress?: string;
}

export class PeerTls {
  readonly #files: TlsFiles | null;
  readonly #logger: Logger;
  #sockets: TlsSockets | null = null;
  #dialConfig: TlsDialConfig | null = null;
  /** The callback for accepted connections, by listener index. */
  readonly #accept: ((socket: Socket) => void)[] = [];
  /** Outgoing connections, by the ID that the Rust addon assigned to the connection attempt. */
  readonly #dialed = new Map<number, Socket>();

  /**
   * `files` holds our peer certificate and the CAs that verify peers. If null, present no certificate and use the
   * system CAs.
   */
  constructor(files: TlsFiles | null, logger: Logger) {
    this.#files = files;
    this.#logger = logger;
  }

  /**
   * Listens for TLS connections and returns the bound port. `accept` is called for each verified connection. Throws
   * EdgeListenError.
   */
  listen({ host, port }: { host: string; port: number }, accept: (socket: Socket) => void): number {
    assert(this.#files !== null, "peer: TLS without a certificate");
    const bound = this.#ensureStarted().listen(host, port, !this.#files.settings.skipsSanVerification);
    this.#accept.push(accept);
    return Number(bound.slice(bound.lastIndexOf(":") + 1));
  }

  /** Opens a TLS connection. Writes are buffered until the handshake completes. */
  dial({ host, port, localAddress }: Destination, onread?: OnReadOpts): Socket {
    try {
      const destination = { host, port, path: null, serverName: host, localAddress: localAddress ?? null };
      const { dial, fd } = this.#ensureStarted().dial(destination, this.#dialConfig!);
      const socket = new Socket({ fd, readable: true, writable: true, ...(onread && { onread }) });
      this.#dialed.set(dial, socket);
      return socket.on("close", () => this.#dialed.delete(dial));
    } catch (error) {
      // For example, the process is out of sockets. Report it as an "error" event, like any other connection failure.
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
      // If either of the next two calls rejects the reloaded certificates, it throws and the previous ones stay in use.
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
      // This is the Unix socket that carries the decrypted data, so Node does not know the peer's address.
      Object.defineProperty(socket, "remoteAddress", { value: remote.slice(0, remote.lastIndexOf(":")) });
      this.#accept[listener]!(socket);
    }
  }
}
