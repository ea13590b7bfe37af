/** Periodically probes a peer to measure its health, the round-trip time and the clock difference. */
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import type { Logger } from "../platform/base/index.js";
import { memberIdText } from "../state/membership/index.js";
import type { Histogram } from "../platform/metrics/index.js";
import type { PeerReport } from "./network.js";
import { wholeBody, type PeerRequest, type PeerUrls } from "./peer-client.js";

/** etcd's intervals: between probes, and between status reports while the peer is healthy or unhealthy. */
const probeMs = 4000;
const healthyMs = 30_000;
const unhealthyMs = 5000;
/**
 * Each prober shortens its interval by a random time of up to this. Probes would otherwise all be sent together, which
 * delays requests by milliseconds and adds each probe's CPU time to the round-trip times of the others.
 */
const jitterMsMax = 200;
/** Weight of a new sample in the smoothed round-trip time. */
const weight = 0.125;
const driftMsMax = 1000;
const responseBytesMax = 1 << 16;

interface ProbeResponse extends PeerReport {
  readonly OK: boolean;
  readonly Now: string;
}

export class Prober {
  readonly #id: string;
  readonly #urls: PeerUrls;
  readonly #logger: Logger;
  readonly #via: Pick<PeerRequest, "agent" | "headers">;
  readonly #onReport: ((report: PeerReport) => void) | undefined;
  readonly #times: Histogram;
  readonly #probes: NodeJS.Timeout;
  #reports: NodeJS.Timeout;
  #roundTripMs = 0;
  #driftMs = 0;
  #error: string | null = "no response yet";

  /** `via` holds the connection pool that peer RPCs use. The probes keep one of its connections open. */
  constructor(
    id: bigint,
    urls: PeerUrls,
    logger: Logger,
    times: Histogram,
    via: Pick<PeerRequest, "agent" | "headers"> = {},
    onReport?: (report: PeerReport) => void,
  ) {
    this.#onReport = onReport;
    this.#via = via;
    this.#id = memberIdText(id);
    this.#urls = urls;
    this.#logger = logger;
    this.#times = times;
    this.#probes = setInterval(() => void this.#probe(), probeMs - Math.random() * jitterMsMax).unref();
    this.#reports = setTimeout(() => this.#report(), unhealthyMs).unref();
  }

  stop(): void {
    clearInterval(this.#probes);
    clearTimeout(this.#reports);
  }

  async #probe(): Promise<void> {
    const startMs = performance.now();
    const url = this.#urls.picked;
    try {
      const { OK, Now, ...report } = await this.#sendProbe(url);
      if (!OK) throw new Error("unhealthy");
      const tookMs = performance.now() - startMs;
      this.#roundTripMs = this.#roundTripMs === 0 ? tookMs : (1 - weight) * this.#roundTripMs + weight * tookMs;
      this.#driftMs = Date.now() - Date.parse(Now) - this.#roundTripMs / 2;
      this.#error = null;
      this.#onReport?.(report);
    } catch (error) {
      this.#error = (error as Error).message;
      this.#urls.unreachable(url);
    }
  }

  /** Sends one probe. A wrong URL may lead to any kind of server, so this rejects unless the response is JSON. */
  async #sendProbe(url: string): Promise<ProbeResponse> {
    const request = this.#urls.request({ ...this.#via, method: "GET", path: "/raft/probing", idleTimeoutMs: probeMs });
    request.end();
    const [response] = (await once(request, "response")) as [IncomingMessage];
    const { statusCode, statusMessage } = response;
    if (statusCode !== 200) {
      response.destroy();
      throw new Error(`got unexpected HTTP status code ${statusCode} ${statusMessage} from ${url}/raft/probing`);
    }
    return JSON.parse((await wholeBody(response, responseBytesMax)).toString()) as ProbeResponse;
  }

  #report(): void {
    const fields = {
      "round-tripper-name": "ROUND_TRIPPER_RAFT_MESSAGE",
      "remote-peer-id": this.#id,
      rtt: `${this.#roundTripMs}ms`,
    };
    if (this.#error !== null) this.#logger.warn("prober detected unhealthy status", { ...fields, error: this.#error });
    if (this.#driftMs > driftMsMax)
      this.#logger.warn("prober found high clock drift", { ...fields, "clock-drift": `${this.#driftMs}ms` });
    this.#times.observe(this.#roundTripMs / 1000);
    this.#reports = setTimeout(() => this.#report(), this.#error === null ? healthyMs : unhealthyMs).unref();
  }
}
