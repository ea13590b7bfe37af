/** Finds the endpoint that answers: all are tried, one soon after the other, again and again. */
import type { ClientHttp2Session, ClientSessionOptions } from "node:http2";
import type { TlsDialer } from "./tls-dialer.js";
import type { TlsOptions } from "./tls-options.js";
import { loadTlsDialer } from "./load-tls-dialer.js";

export interface Connected {
  readonly endpoint: string;
  readonly session: ClientHttp2Session;
}

/** How long an endpoint may keep silent before the next one is tried beside it. */
const headStartMs = 200;
const pauseMsMin = 50;
const pauseMsMax = 1000;
const windowBytes = 1 << 24;

export class Connector {
  /** Where the next connection may lead. */
  endpoints: readonly string[];
  readonly #tls: TlsOptions | undefined;
  #tlsDialer: TlsDialer | undefined;
  #first = 0;
  #lastError = "";
  #isClosed = false;

  constructor(endpoints: readonly string[], tls: TlsOptions | undefined) {
    this.endpoints = endpoints;
    this.#tls = tls;
  }

  /** Why there is no connection yet. */
  get lastError(): string {
    return this.#lastError;
  }

  /** The endpoint that the next connection is tried with first. */
  get next(): string {
    return this.endpoints[this.#first]!;
  }

  /** The next connection begins with the endpoint after this one. */
  avoid(endpoint: string): void {
    this.#first = (this.endpoints.indexOf(endpoint) + 1) % this.endpoints.length;
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Waits for as long as it takes, or until it is closed. */
  async connect(): Promise<Connected> {
    for (let pauseMs = pauseMsMin; ; pauseMs = Math.min(pauseMsMax, pauseMs * 2)) {
      const connected = await this.#attempt();
      if (connected !== null) return connected;
      if (this.#isClosed) throw new Error("the client is closed");
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
  }

  async #attempt(): Promise<Connected | null> {
    const isSecure = (endpoint: string): boolean =>
      addressOf(endpoint, this.#tls !== undefined).url.startsWith("https:");
    try {
      if (this.endpoints.some(isSecure)) this.#tlsDialer ??= await loadTlsDialer(this.#tls);
    } catch (error) {
      this.#lastError = (error as Error).message;
      return null;
    }
    return this.#tryAll();
  }

  #tryAll(): Promise<Connected | null> {
    return new Promise((resolve) => {
      const order = this.endpoints.map((_, i) => this.endpoints[(this.#first + i) % this.endpoints.length]!);
      const sessions: ClientHttp2Session[] = [];
      let failed = 0;
      let isDone = false;
      let timer: NodeJS.Timeout | undefined;
      const startNext = (): void => {
        clearTimeout(timer);
        if (isDone || sessions.length === order.length) return;
        const endpoint = order[sessions.length]!;
        const session = this.#open(endpoint);
        sessions.push(session);
        if (sessions.length < order.length) timer = setTimeout(startNext, headStartMs);
        // Its first word: a system takes connections for a process that hangs, a balancer for one that is gone.
        session.once("remoteSettings", () => {
          isDone = true;
          clearTimeout(timer);
          for (const other of sessions) if (other !== session) other.destroy();
          session.setLocalWindowSize(windowBytes);
          resolve({ endpoint, session });
        });
        let errorText = "error reading server preface: EOF";
        session.once("error", (error: Error) => (errorText = dialText(error)));
        session.once("close", () => {
          if (isDone) return;
          this.#lastError = errorText;
          if (++failed === order.length) resolve(null);
          else startNext();
        });
      };
      startNext();
    });
  }

  #open(endpoint: string): ClientHttp2Session {
    const { url, path } = addressOf(endpoint, this.#tls !== undefined);
    const options: ClientSessionOptions = { settings: { enablePush: false, initialWindowSize: windowBytes } };
    if (url.startsWith("https:")) options.createConnection = () => this.#tlsDialer!.connect(url, path);
    else if (path !== undefined) options.createConnection = () => process.getBuiltinModule("node:net").connect(path);
    // Loaded here, as it takes longer than many commands do.
    const session = process.getBuiltinModule("node:http2").connect(url, options);
    // Each call hears of it by itself.
    session.on("error", () => {});
    session.setMaxListeners(0);
    return session;
  }
}

/** https:// asks for TLS and http:// refuses it; without a scheme it is used if there is anything to use it with. */
function addressOf(endpoint: string, hasTls: boolean): { url: string; path?: string } {
  const unix = /^(unixs?):(?:\/\/)?(.*)$/.exec(endpoint);
  if (unix !== null) return { url: `${unix[1] === "unixs" || hasTls ? "https" : "http"}://localhost`, path: unix[2]! };
  if (endpoint.includes("://")) return { url: endpoint };
  return { url: `${hasTls ? "https" : "http"}://${endpoint}` };
}

/** Its "host:port" if neither TLS nor a name server stands before it, else null. */
export function plainAddress(endpoint: string, hasTls: boolean): string | null {
  const { url } = addressOf(endpoint, hasTls);
  return /^http:\/\/((?:localhost|[\d.]+|\[[\da-f:]+\]):\d+)\/?$/i.exec(url)?.[1] ?? null;
}

/** A connection's failure in Go's words, as operators search for them. */
function dialText(error: Error): string {
  const { code, syscall, address, port } = error as NodeJS.ErrnoException & { address?: string; port?: number };
  if (error.message.startsWith("tls: ")) return `authentication handshake failed: ${error.message}`;
  if (syscall !== "connect" || address === undefined) return error.message;
  const goMessages = { ECONNREFUSED: "connection refused", EHOSTUNREACH: "no route to host", ETIMEDOUT: "i/o timeout" };
  const target =
    port === undefined ? `unix ${address}` : `tcp ${address.includes(":") ? `[${address}]` : address}:${port}`;
  return `dial ${target}: connect: ${goMessages[code as keyof typeof goMessages] ?? error.message}`;
}
