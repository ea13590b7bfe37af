/** Periodically probes a peer to measure its health, the round-trip time and the clock difference. */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import type { ClientRequest, IncomingMessage } from "node:http";
import { durationText, type LogFields, type Logger } from "../platform/base/index.js";
import type { Histogram } from "../platform/metrics/index.js";
import { memberIdText } from "../state/membership/index.js";
import type { PeerReport } from "./network.js";
import { wholeBody, type PeerRequest, type PeerUrls } from "./peer-client.js";

const path = "/raft/probing";
/** Bounds of the probe interval. Each prober draws its own, because simultaneous probes would delay each other. */
const intervalMsMin = 3800;
const intervalMsMax = 4000;
const responseBytesMax = 64 << 10;
/** Number of recent probes whose median counts as the round-trip time, so that an outlier does not fire an alert. */
const medianWindow = 5;
const driftMsMax = 1000;
/** Intervals at which the warnings are repeated. */
const failureWarningMs = 5000;
const driftWarningMs = 25_000;

export class Prober {
  readonly #id: bigint;
  readonly #urls: PeerUrls;
  readonly #logger: Logger;
  readonly #times: Histogram;
  readonly #request: PeerRequest;
  readonly #onReport: ((report: PeerReport | null) => void) | undefined;
  readonly #timers: readonly NodeJS.Timeout[];
  #inFlight: ClientRequest | null = null;
  /** The reason why the latest probe failed, or null if it succeeded. */
  #failure: string | null = "no response yet";
  #roundTripsMs: readonly number[] = [];
  #nextDriftWarningMs = 0;

  /**
   * `via` holds the connection pool that peer RPCs use. The probes keep one of its connections open. `onReport` receives
   * null for a probe that has failed.
   */
  constructor(
    id: bigint,
    urls: PeerUrls,
    logger: Logger,
    times: Histogram,
    via: Pick<PeerRequest, "agent" | "headers"> = {},
    onReport?: (report: PeerReport | null) => void,
  ) {
    this.#id = id;
    this.#urls = urls;
    this.#logger = logger;
    this.#times = times;
    this.#request = { ...via, method: "GET", path };
    this.#onReport = onReport;
    this.#timers = [
      setInterval(() => void this.#probe(), randomInt(intervalMsMin, intervalMsMax + 1)).unref(),
      setInterval(() => {
        if (this.#failure !== null) this.#warn("prober detected unhealthy status", { error: this.#failure });
      }, failureWarningMs).unref(),
    ];
  }

  stop(): void {
    for (const timer of this.#timers) clearInterval(timer);
    this.#inFlight?.destroy();
  }

  /** Sends a probe, which has until the next one to finish. Never rejects. */
  async #probe(): Promise<void> {
    this.#inFlight?.destroy(new Error("i/o timeout"));
    const url = this.#urls.current;
    const [startMs, startWallMs] = [performance.now(), Date.now()];
    let request: ClientRequest | null = null;
    try {
      this.#inFlight = request = this.#urls.request(this.#request);
      const { OK, Now, ...report } = await fetchJson(request, url);
      if (OK !== true) throw new Error("unhealthy");
      this.#failure = null;
      this.#roundTripsMs = [...this.#roundTripsMs, performance.now() - startMs].slice(-medianWindow);
      this.#times.observe(medianOf(this.#roundTripsMs) / 1000);
      // The peer read its clock after the probe started, so a slow network cannot appear as drift.
      if (typeof Now === "string") this.#checkDrift(startWallMs - Date.parse(Now));
      this.#onReport?.(report);
    } catch (error) {
      this.#failure = (error as Error).message;
      this.#urls.reportFailure(url);
      this.#onReport?.(null);
    }
    if (this.#inFlight === request) this.#inFlight = null;
  }

  /** Warns if the peer's clock is slow. A peer whose clock is fast logs the warning itself. */
  #checkDrift(driftMs: number): void {
    if (driftMs > driftMsMax && performance.now() >= this.#nextDriftWarningMs) {
      this.#nextDriftWarningMs = performance.now() + driftWarningMs;
      this.#warn("prober found high clock drift", { "clock-drift": durationText(driftMs) });
    }
  }

  #warn(message: string, fields: LogFields): void {
    this.#logger.warn(message, {
      "round-tripper-name": "ROUND_TRIPPER_RAFT_MESSAGE",
      "remote-peer-id": memberIdText(this.#id),
      rtt: durationText(medianOf(this.#roundTripsMs)),
      ...fields,
    });
  }
}

/** Sends the request and parses its response, which may come from any kind of server. */
async function fetchJson(request: ClientRequest, url: string): Promise<Record<string, unknown>> {
  const [response] = (await once(request.end(), "response")) as [IncomingMessage];
  if (response.statusCode !== 200) {
    response.destroy();
    throw new Error(
      `got unexpected HTTP status code ${response.statusCode} ${response.statusMessage} from ${url}${path}`,
    );
  }
  return JSON.parse((await wholeBody(response, responseBytesMax)).toString()) as Record<string, unknown>;
}

/** Returns the lower median, or 0 if there are no values. */
function medianOf(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[(values.length - 1) >> 1] ?? 0;
}
