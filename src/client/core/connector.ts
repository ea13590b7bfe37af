/**
 * Connects to the first endpoint that responds. Attempts are staggered across all endpoints and retried with backoff.
 * Each attempt resolves the endpoint's name again, and tries its addresses in the same way.
 */
import { headStartMs, joinHostPort, parseEndpoint } from "../../platform/base/index.js";
import { LinkedAbortController, sleep } from "./abort.js";
import { dial, resolve, type Address, type SecureDialer } from "./address.js";
import { Connection } from "./http2/connection.js";

export interface Connected {
  readonly endpoint: string;
  readonly address: Address;
  readonly connection: Connection;
  /** Whether the endpoint's name has other addresses too. */
  readonly hasSiblings: boolean;
}

export interface ConnectorOptions {
  readonly endpoints: readonly string[];
  /** Whether endpoints without a scheme use TLS. */
  readonly hasTls: boolean;
  readonly dialSecure: SecureDialer;
}

/** Time after which silent endpoints are given up, so that those that refused the connection are tried again. */
const attemptMsMin = 2000;
const attemptMsMax = 20_000;
const avoidedIpsMax = 32;
const pauseMsMin = 50;
const pauseMsMax = 1000;
const unusedAddressCodes = new Set(["ECONNREFUSED", "ENETUNREACH", "EADDRNOTAVAIL", "EAFNOSUPPORT"]);

export class Connector {
  /** The candidate endpoints for the next connection. */
  endpoints: readonly string[];
  readonly #options: ConnectorOptions;
  #first = 0;
  /** The IP addresses that were left, most recent last. Positions would not do, because DNS servers shuffle records. */
  #avoidedIps: readonly (string | undefined)[] = [];
  #lastError = "";

  constructor(options: ConnectorOptions) {
    this.endpoints = options.endpoints;
    this.#options = options;
  }

  /** The error message of the last failed connection attempt. */
  get lastError(): string {
    return this.#lastError;
  }

  /** Makes the next connection start with the endpoint after this one, and try `ip` last among its addresses. */
  avoid(endpoint: string, ip?: string): void {
    if (ip !== undefined)
      this.#avoidedIps = [...this.#avoidedIps.filter((each) => each !== ip), ip].slice(-avoidedIpsMax);
    this.#first = (this.endpoints.indexOf(endpoint) + 1) % this.endpoints.length;
  }

  /** Retries until an endpoint responds. Returns null if `signal` is aborted first. */
  async connect(signal: AbortSignal): Promise<Connected | null> {
    for (let round = 0; !signal.aborted; round++) {
      const connected = await this.#tryAll(Math.min(attemptMsMax, attemptMsMin * 1.5 ** round), signal);
      if (connected !== null) return connected;
      await sleep(Math.min(pauseMsMax, pauseMsMin * 2 ** round), signal);
    }
    return null;
  }

  async #tryAll(timeoutMs: number, signal: AbortSignal): Promise<Connected | null> {
    const order = this.endpoints.map((_, i) => this.endpoints[(this.#first + i) % this.endpoints.length]!);
    const round: Round = { winner: null, opened: [], ended: new LinkedAbortController(signal) };
    const attempts = await stagger(order, round, (endpoint) => this.#tryEndpoint(endpoint, round));
    await Promise.race([Promise.all(attempts), sleep(timeoutMs, round.ended.signal)]);
    round.ended.abort();
    for (const connection of round.opened)
      if (connection !== round.winner?.connection) connection.destroy(new Error("abandoned"));
    return round.winner;
  }

  async #tryEndpoint(endpoint: string, round: Round): Promise<void> {
    try {
      const addresses = await resolve(parseEndpoint(endpoint, this.#options.hasTls));
      addresses.sort((a, b) => this.#avoidedIps.indexOf(a.ip) - this.#avoidedIps.indexOf(b.ip));
      const hasSiblings = addresses[1]?.ip !== undefined;
      await Promise.all(
        await stagger(addresses, round, (address) =>
          this.#try({ endpoint, address, hasSiblings }, round, address !== addresses[0]),
        ),
      );
    } catch (error) {
      if (!round.ended.signal.aborted) this.#lastError = dialText(error as Error);
    }
  }

  async #try(candidate: Omit<Connected, "connection">, round: Round, isFallback: boolean): Promise<void> {
    const { endpoint, address } = candidate;
    try {
      const connection = new Connection(await dial(address, this.#options.dialSecure));
      if (round.ended.signal.aborted) return connection.destroy(new Error("abandoned"));
      round.opened.push(connection);
      // The reason for a timeout, unless an error replaces it.
      this.#lastError ||= `${endpoint} did not complete the ${address.isSecure ? "TLS and " : ""}HTTP/2 handshake`;
      if (!(await connection.ready) || !connection.isUsable) throw await connection.closed;
      round.winner ??= { ...candidate, connection };
      this.#lastError = "";
      round.ended.abort();
    } catch (error) {
      // A name often has an address that is not in use. Its error must not hide that of the first address.
      if (isFallback && unusedAddressCodes.has((error as NodeJS.ErrnoException).code ?? "")) return;
      if (!round.ended.signal.aborted) this.#lastError = dialText(error as Error);
    }
  }
}

/** One pass over the endpoints. */
interface Round {
  winner: Connected | null;
  readonly opened: Connection[];
  readonly ended: AbortController;
}

/** Starts each attempt when the previous one has failed or had its head start. Resolves once all have started. */
async function stagger<T>(
  candidates: readonly T[],
  { ended }: Round,
  attempt: (candidate: T) => Promise<void>,
): Promise<Promise<void>[]> {
  const attempts: Promise<void>[] = [];
  for (const candidate of candidates) {
    if (ended.signal.aborted) break;
    const started = attempt(candidate);
    attempts.push(started);
    await Promise.race([started, sleep(headStartMs, ended.signal)]);
  }
  return attempts;
}

/** Formats a connection error in Go's wording, which is what operators search for. */
function dialText(error: Error): string {
  const { code, syscall, address, port } = error as NodeJS.ErrnoException & { address?: string; port?: number };
  if (error.message.startsWith("tls: ")) return `authentication handshake failed: ${error.message}`;
  if (/^(EOF$|http2: )/.test(error.message)) return `error reading server preface: ${error.message}`;
  if (syscall !== "connect" || address === undefined) return error.message;
  const goMessages = { ECONNREFUSED: "connection refused", EHOSTUNREACH: "no route to host", ETIMEDOUT: "i/o timeout" };
  const target = port === undefined ? `unix ${address}` : `tcp ${joinHostPort({ host: address, port })}`;
  return `dial ${target}: connect: ${goMessages[code as keyof typeof goMessages] ?? error.message}`;
}
