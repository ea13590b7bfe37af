/**
 * Forwards TCP connections to the endpoints, round-robin or by SRV weight. An endpoint that cannot be reached is
 * skipped until it accepts connections again.
 *
 * Runs on the main thread. Invariant: bytes pass unchanged in both directions until each side has closed its own half.
 */
import type { Server, Socket } from "node:net";
import { dialTcp, durationText, joinHostPort, type LogFields, type Logger } from "../../../platform/base/index.js";

export interface Remote {
  readonly host: string;
  readonly port: number;
  /** Priority from the SRV record. Lower values are preferred. */
  readonly priority: number;
  /** Relative share of the connections among endpoints of the same priority. */
  readonly weight: number;
}

const defaultRetryMs = 5 * 60_000;
/** Stands in for weight 0, to which RFC 2782 gives a very small share. */
const weightMin = 0.01;

export class TcpProxy {
  readonly #remotes: readonly Remote[];
  readonly #inactive = new Set<Remote>();
  /** How often each endpoint was picked. Reset when one is reactivated, or it would get every connection for a while. */
  readonly #picks = new Map<Remote, number>();
  readonly #retryMs: number;
  readonly #logger: Logger;

  /** `retryMs` is the interval at which failed endpoints are retried. */
  constructor(remotes: readonly Remote[], retryMs: number, logger: Logger) {
    this.#remotes = remotes;
    this.#retryMs = retryMs > 0 ? retryMs : defaultRetryMs;
    this.#logger = logger;
  }

  /** Serves the connections of `server`, which must allow half-open sockets. */
  serve(server: Server): void {
    this.#logger.info("ready to proxy client requests", { endpoints: this.#remotes.map(joinHostPort) });
    server.on("connection", (client) => void this.#connect(client));
    const timer = setInterval(() => this.#retry(), this.#retryMs);
    server.once("close", () => clearInterval(timer));
  }

  /**
   * Picks, among the active endpoints of the best priority, the one with the fewest connections for its weight. Ties go
   * to the first. Returns undefined if all are inactive.
   */
  pick(): Remote | undefined {
    const active = this.#remotes.filter((remote) => !this.#inactive.has(remote));
    const loadAfter = (remote: Remote): number => ((this.#picks.get(remote) ?? 0) + 1) / (remote.weight || weightMin);
    const [best] = active.sort((a, b) => a.priority - b.priority || loadAfter(a) - loadAfter(b));
    if (best !== undefined) this.#picks.set(best, (this.#picks.get(best) ?? 0) + 1);
    return best;
  }

  async #connect(client: Socket): Promise<void> {
    // Until `splice` is called, nothing else handles this socket's errors.
    client.on("error", () => client.destroy());
    for (let remote = this.pick(); remote !== undefined && !client.destroyed; remote = this.pick()) {
      try {
        return splice(client, await dial(remote));
      } catch (error) {
        this.#inactive.add(remote);
        this.#logger.warn("deactivated endpoint", { ...this.#logFields(remote), error });
      }
    }
    client.destroy();
  }

  #retry(): void {
    for (const remote of this.#inactive) {
      dial(remote).then(
        (socket) => {
          socket.destroy();
          this.#inactive.delete(remote);
          this.#picks.clear();
          this.#logger.info("activated", { address: joinHostPort(remote) });
        },
        (error: unknown) =>
          this.#logger.warn("failed to activate endpoint (stay inactive for another interval)", {
            ...this.#logFields(remote),
            error,
          }),
      );
    }
  }

  #logFields(remote: Remote): LogFields {
    return { address: joinHostPort(remote), interval: durationText(this.#retryMs) };
  }
}

/** Matches Go's defaults. TCP keepalive detects a vanished host within minutes. */
export const socketOptions = {
  noDelay: true,
  allowHalfOpen: true,
  keepAlive: true,
  keepAliveInitialDelay: 15_000,
} as const;

function dial({ host, port }: Remote): Promise<Socket> {
  return dialTcp({ host, port, ...socketOptions });
}

function splice(client: Socket, server: Socket): void {
  if (client.destroyed) return void server.destroy();
  for (const [from, to] of [
    [client, server],
    [server, client],
  ] as const) {
    from.on("error", () => from.destroy());
    from.once("close", () => to.destroySoon());
    from.pipe(to);
  }
}
