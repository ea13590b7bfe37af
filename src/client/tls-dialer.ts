/**
 * Opens TLS connections for our clients. The addon performs the handshake, so that clients verify certificates by the
 * same rules as the client and peer ports. Load this module through `loadTlsDialer()`, because it loads the addon.
 */
import { Socket } from "node:net";
import { withoutZone } from "../platform/base/index.js";
import {
  systemRoots,
  tlsDialConfig,
  TlsSockets,
  type TlsDestination,
  type TlsDialConfig,
} from "../platform/native/index.js";
import type { Address } from "./core/index.js";
import type { TlsOptions } from "./tls-options.js";

type Protocol = "h2" | "http/1.1";

/** This thread's open connections by their dial numbers, and the addon thread that serves them. */
let shared: { readonly sockets: TlsSockets; readonly open: Map<number, Socket> } | null = null;

export class TlsDialer {
  readonly #config: TlsDialConfig;
  readonly #serverName: string;

  /** Throws if the certificate, the key or the CAs are unusable. */
  constructor({ ca, cert, key, serverName = "", skipVerify = false }: TlsOptions, protocol: Protocol) {
    const settings = {
      certificate: Buffer.from(cert ?? ""),
      key: Buffer.from(key ?? ""),
      trustedCas: skipVerify ? null : ca === undefined ? systemRoots() : Buffer.from(ca),
      revocationList: null,
      allowedHostnames: [],
      allowedCommonNames: [],
      allowsTls12: true,
      allowsTls13: true,
      cipherSuites: [],
      identifiesUsers: false,
    };
    this.#config = tlsDialConfig(settings, [protocol]);
    this.#serverName = serverName;
  }

  /**
   * Returns the plaintext end of a connection. Writes wait until the server is verified. A failure arrives as the
   * socket's "error" event.
   */
  connect({ host, port, path, ip }: Address): Socket {
    const serverName = this.#serverName || withoutZone(host);
    const destination = { host: ip ?? host, port, path: path ?? null, serverName, localAddress: null };
    try {
      return dial(destination, this.#config);
    } catch (error) {
      stopIfIdle();
      const socket = new Socket();
      process.nextTick(() => socket.destroy(error as Error));
      return socket;
    }
  }
}

function dial(destination: TlsDestination, config: TlsDialConfig): Socket {
  const { sockets, open } = (shared ??= start());
  const { dial: number, fd } = sockets.dial(destination, config);
  const socket = new Socket({ fd, readable: true, writable: true });
  open.set(number, socket);
  return socket.once("close", () => {
    open.delete(number);
    stopIfIdle();
  });
}

function start(): NonNullable<typeof shared> {
  const open = new Map<number, Socket>();
  const sockets: TlsSockets = new TlsSockets(null, () => {
    for (const { dial: number, error } of sockets.takeEvents().failed) open.get(number)?.destroy(error);
  });
  return { sockets, open };
}

/** Stops the addon thread when no connection is open, because it would keep the process alive. */
function stopIfIdle(): void {
  if (shared?.open.size !== 0) return;
  shared.sockets.close();
  shared = null;
}
