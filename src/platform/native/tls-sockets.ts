/**
 * Connections by TLS, which threads of the addon speak: here each is a plain socket, by its file descriptor.
 * Thread: the one that has started them.
 */
import { getSystemErrorName } from "node:util";
import { addon } from "./addon.js";
import { listenError, type NativeTlsConfig } from "./edge.js";

/** A client that has been let in. */
interface TlsAccepted {
  readonly fd: number;
  /** The listener by which it has come: 0 for the first one that was opened. */
  readonly listener: number;
  /** "ip:port" */
  readonly remote: string;
}

/** A client that has not. */
export interface TlsRejected {
  readonly remote: string;
  /** Which server it has asked for; may be empty. */
  readonly serverName: string;
  /** Of its certificate, if that was looked at. */
  readonly ipAddresses: readonly string[] | null;
  readonly dnsNames: readonly string[] | null;
  /** "EOF": it has gone by itself. */
  readonly error: string;
}

/** What has happened since the last time. */
interface SocketEvents {
  readonly accepted: readonly TlsAccepted[];
  readonly rejected: readonly TlsRejected[];
  /** Connections that were dialled, and could not be made or have broken: end them at once, or they seem to end by themselves. */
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
  listen(host: string, port: number, checksHosts: boolean): string;
  dial(destination: TlsDestination, config: TlsDialConfig): { dial: number; fd: number };
  take(): {
    accepted: TlsAccepted[];
    rejected: TlsRejected[];
    failed: { dial: number; errno: number; error: string }[];
  };
  setTls(listening: NativeTlsConfig): void;
  close(): void;
}

// The addon is built from this tree, or published with this version.
const native = addon as {
  TlsSocketsHandle: { start(listening: NativeTlsConfig | null, onWake: () => void): TlsSocketsHandle };
  TlsDialConfig: new (rules: NativeTlsConfig, protocols: readonly string[]) => TlsDialConfig;
  systemRoots(): Buffer;
};

/** `protocols` are offered by ALPN. Throws if the certificate, the key or the CAs are unusable. */
export function tlsDialConfig(rules: NativeTlsConfig, protocols: readonly string[] = []): TlsDialConfig {
  return new native.TlsDialConfig(rules, protocols);
}

/** Reads the system's trust store as Go does, honouring SSL_CERT_FILE and SSL_CERT_DIR. Returns PEM, which may be empty. */
export function systemRoots(): Buffer {
  return native.systemRoots();
}

export class TlsSockets {
  readonly #native: TlsSocketsHandle;

  /** `listening` is for clients, if any may come. `onNews` runs when there is something to `take`. */
  constructor(listening: NativeTlsConfig | null, onEvents: () => void) {
    this.#native = native.TlsSocketsHandle.start(listening, onEvents);
  }

  /**
   * What the listener is bound to, "127.0.0.1:2380". With `checksHosts` a client's certificate that names hosts must name
   * the one that it comes from. Throws EdgeListenError.
   */
  listen(host: string, port: number, checksHosts: boolean): string {
    try {
      return this.#native.listen(host, port, checksHosts);
    } catch (error) {
      throw listenError(error);
    }
  }

  /** A connection's number, and its socket, which takes bytes at once. */
  dial(destination: TlsDestination, config: TlsDialConfig): { readonly dial: number; readonly fd: number } {
    return this.#native.dial(destination, config);
  }

  takeEvents(): SocketEvents {
    const { accepted, rejected, failed } = this.#native.take();
    return { accepted, rejected, failed: failed.map(({ dial, ...cause }) => ({ dial, error: errorOf(cause) })) };
  }

  /** For handshakes from now on. Throws when they cannot be used, and then the former ones stay. */
  setTls(listening: NativeTlsConfig): void {
    this.#native.setTls(listening);
  }

  /** Ends all connections. */
  close(): void {
    this.#native.close();
  }
}

function errorOf({ errno, error }: { readonly errno: number; readonly error: string }): NodeJS.ErrnoException {
  return Object.assign(new Error(error), errno > 0 && { code: getSystemErrorName(-errno) });
}
