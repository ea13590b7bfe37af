/**
 * TLS connections with peers. Threads in the Rust addon perform the handshakes and the encryption, and exchange the
 * plaintext with this module through Unix sockets. Streams of Raft messages use those threads only for the handshake.
 * The threads start with the first connection or listener.
 */
import { Socket } from "node:net";
import { assert, splitHostPort, withoutZone, type HostPort, type Logger } from "../platform/base/index.js";
import {
  tlsDialConfig,
  TlsSockets,
  type PeerSocket,
  type TlsDestination,
  type TlsDialConfig,
} from "../platform/native/index.js";
import {
  peerDialConfig,
  listenConfig,
  logRejected,
  anonymousDialConfig,
  type TlsFiles,
} from "../platform/tls/index.js";

export interface Destination {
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
  /** The Rust addon's ID of each incoming connection. */
  readonly #accepted = new WeakMap<Socket, number>();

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
  listen(address: HostPort, reusePort: boolean, accept: (socket: Socket) => void): number {
    assert(this.#files !== null, "peer: TLS without a certificate");
    const checksHosts = !this.#files.settings.skipsSanVerification;
    const bound = this.#ensureStarted().listen(address, { reusePort, checksHosts });
    this.#accept.push(accept);
    return splitHostPort(bound)!.port;
  }

  /** Opens a TLS connection. Writes are buffered until the handshake completes. */
  dial(destination: Destination): Socket {
    try {
      const { dial, fd } = this.#ensureStarted().dial(tlsDestinationOf(destination), this.#dialConfig!);
      const socket = new Socket({ fd, readable: true, writable: true });
      this.#dialed.set(dial, socket);
      return socket.on("close", () => this.#dialed.delete(dial));
    } catch (error) {
      // For example, the process is out of sockets. Report it as an "error" event, like any other connection failure.
      return new Socket().destroy(error as Error);
    }
  }

  /** Connects a socket for a stream of Raft messages. It closes with the error if that fails. */
  dialStream(destination: Destination, into: PeerSocket): void {
    try {
      this.#ensureStarted().dialDirect(tlsDestinationOf(destination), this.#dialConfig!, into);
    } catch (error) {
      into.destroy(error as Error);
    }
  }

  /** Hands an incoming connection, with or without TLS, to `into`. `socket` then closes. */
  handOver(socket: Socket, into: PeerSocket): void {
    const connection = this.#accepted.get(socket);
    if (connection === undefined) into.adopt(socket);
    else this.#sockets!.detach(connection, into);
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
    for (const { fd, connection, listener, remote } of accepted) {
      const socket = new Socket({ fd, readable: true, writable: true });
      // This is the Unix socket that carries the decrypted data, so Node does not know the peer's address.
      Object.defineProperty(socket, "remoteAddress", { value: remote.slice(0, remote.lastIndexOf(":")) });
      this.#accepted.set(socket, connection);
      this.#accept[listener]!(socket);
    }
  }
}

function tlsDestinationOf({ host, port, localAddress }: Destination): TlsDestination {
  return { host, port, path: null, serverName: withoutZone(host), localAddress: localAddress ?? null };
}
