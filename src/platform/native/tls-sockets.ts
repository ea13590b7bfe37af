/**
 * TLS connections that are terminated on the addon's threads. JavaScript sees each one as the file descriptor of a
 * plaintext socket.
 *
 * Thread: the one that created the `TlsSockets`.
 */
import type { HostPort } from "../base/index.js";
import { addon } from "./addon.js";
import { listenError, type NativeTlsConfig } from "./edge.js";
import type { PeerSocket, PeerSocketHandle } from "./peer-sockets.js";
import { socketErrorOf } from "./socket-error.js";

/** An incoming connection that has completed its handshake. */
interface TlsAccepted {
  readonly fd: number;
  /** Identifies the connection for `detach`. */
  readonly connection: number;
  /** Index of the listener that accepted it, in the order of the `listen` calls. */
  readonly listener: number;
  /** The client's address, as "ip:port". */
  readonly remote: string;
}

/** An incoming connection that was rejected. */
export interface TlsRejected {
  readonly remote: string;
  /** The server name (SNI) that the client requested. May be empty. */
  readonly serverName: string;
  /** The IP SANs of the client's certificate, or null if it was not examined. `dnsNames` has the DNS SANs. */
  readonly ipAddresses: readonly string[] | null;
  readonly dnsNames: readonly string[] | null;
  /** The reason. "EOF" means that the client disconnected. */
  readonly error: string;
}

/** The events since the last `takeEvents`. */
interface SocketEvents {
  readonly accepted: readonly TlsAccepted[];
  readonly rejected: readonly TlsRejected[];
  /**
   * Outgoing connections that could not be established or have broken. Destroy their sockets immediately, or the
   * failure looks like a normal close.
   */
  readonly failed: readonly { readonly dial: number; readonly error: NodeJS.ErrnoException }[];
}

export interface TlsDestination {
  readonly host: string;
  readonly port: number;
  /** A Unix socket to connect to instead. */
  readonly path: string | null;
  /** The host that the server's certificate must be valid for. */
  readonly serverName: string;
  readonly localAddress: string | null;
}

/** A parsed configuration for outgoing connections; an opaque object of the addon. */
export interface TlsDialConfig {
  readonly __brand: "TlsDialConfig";
}

/** As declared in native/addon/src/tls_sockets.rs. */
interface TlsSocketsHandle {
  listen(host: string, port: number, reusePort: boolean, checksHosts: boolean): string;
  dial(destination: TlsDestination, config: TlsDialConfig): { dial: number; fd: number };
  dialDirect(destination: TlsDestination, config: TlsDialConfig, into: PeerSocketHandle): void;
  detach(connection: number, into: PeerSocketHandle): void;
  drainEvents(): {
    accepted: TlsAccepted[];
    rejected: TlsRejected[];
    failed: { dial: number; errno: number; error: string }[];
  };
  setTls(listening: NativeTlsConfig): void;
  close(): void;
}

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  TlsSocketsHandle: { start(listening: NativeTlsConfig | null, onWake: () => void): TlsSocketsHandle };
  TlsDialConfig: new (rules: NativeTlsConfig, protocols: readonly string[]) => TlsDialConfig;
  systemRoots(): Buffer;
};

/** `protocols` are offered by ALPN. Throws if the certificate, the key or the CAs are unusable. */
export function tlsDialConfig(rules: NativeTlsConfig, protocols: readonly string[] = []): TlsDialConfig {
  return new native.TlsDialConfig(rules, protocols);
}

/**
 * Reads the system's trust store as Go does, honoring SSL_CERT_FILE and SSL_CERT_DIR. Returns PEM, which may be empty.
 */
export function systemRoots(): Buffer {
  return native.systemRoots();
}

export class TlsSockets {
  readonly #native: TlsSocketsHandle;

  /**
   * `listening` is the configuration for incoming connections, or null if there are none. `onEvents` is called when
   * `takeEvents` has something to return.
   */
  constructor(listening: NativeTlsConfig | null, onEvents: () => void) {
    this.#native = native.TlsSocketsHandle.start(listening, onEvents);
  }

  /**
   * Starts listening and returns the bound address, such as "127.0.0.1:2380". With `checksHosts`, if a client's
   * certificate has SANs, one of them must match the address that the client connects from. Throws EdgeListenError.
   */
  listen({ host, port }: HostPort, { reusePort, checksHosts }: { reusePort: boolean; checksHosts: boolean }): string {
    try {
      return this.#native.listen(host, port, reusePort, checksHosts);
    } catch (error) {
      throw listenError(error);
    }
  }

  /** Starts connecting, and returns the connection's ID and its socket. The socket can be written to immediately. */
  dial(destination: TlsDestination, config: TlsDialConfig): { readonly dial: number; readonly fd: number } {
    return this.#native.dial(destination, config);
  }

  /** Starts connecting. `into` gets the connection, or closes with the error. */
  dialDirect(destination: TlsDestination, config: TlsDialConfig, into: PeerSocket): void {
    this.#native.dialDirect(destination, config, into.handle);
  }

  /** Hands an accepted connection to `into`, and closes its plaintext socket. Data in transit is lost. */
  detach(connection: number, into: PeerSocket): void {
    this.#native.detach(connection, into.handle);
  }

  takeEvents(): SocketEvents {
    const { accepted, rejected, failed } = this.#native.drainEvents();
    return { accepted, rejected, failed: failed.map(({ dial, ...cause }) => ({ dial, error: socketErrorOf(cause) })) };
  }

  /** Sets the TLS configuration for future handshakes. If it is invalid, throws and keeps the previous one. */
  setTls(listening: NativeTlsConfig): void {
    this.#native.setTls(listening);
  }

  /** Closes all connections. */
  close(): void {
    this.#native.close();
  }
}
