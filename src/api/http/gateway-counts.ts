/**
 * Counts the gateway's calls in the same way as the edge counts its own, because in etcd they are ordinary gRPC calls.
 * The main thread adds these counters to the edge's, which have the same layout (`edgeCounters`).
 */
import type { GrpcCode } from "../../proto/errors/index.js";
import { type ClientVersionCount, edgeCounters, edgeHandlingBounds } from "../../platform/native/index.js";
import type { CallCounter } from "./call-client.js";

/** Maximum number of distinct client API versions that are counted separately. Same as in the edge. */
const versionsMax = 32;
const versionLengthMax = 64;

/** The counters that are reported to the main thread. */
export interface GatewayCounts {
  readonly numbers: Float64Array;
  readonly versions: readonly ClientVersionCount[];
}

/** Adds up the counts of two threads. The result may list a version twice. */
export function sumOfCounts(a: GatewayCounts, b: GatewayCounts): GatewayCounts {
  return { numbers: a.numbers.map((count, i) => count + b.numbers[i]!), versions: [...a.versions, ...b.versions] };
}

export class GatewayCounter implements CallCounter {
  readonly #numbers: Float64Array;
  readonly #versions = new Map<string, { unary: number; stream: number }>();
  readonly #totals: number;

  constructor(methods: number, initial?: GatewayCounts) {
    this.#totals = methods * edgeCounters.perMethod;
    this.#numbers = initial?.numbers ?? new Float64Array(this.#totals + edgeCounters.totals);
    for (const { version, ...count } of initial?.versions ?? []) this.#versions.set(version, count);
  }

  /** The cumulative counts since startup. */
  get counts(): GatewayCounts {
    const versions = [...this.#versions].map(([version, count]) => ({ version, ...count }));
    return { numbers: this.#numbers, versions };
  }

  started(method: number, isStream: boolean, version = "unknown"): void {
    this.#add(method, edgeCounters.started);
    const isKnown = this.#versions.has(version);
    const isFull = this.#versions.size >= versionsMax || version.length > versionLengthMax;
    const key = !isKnown && isFull ? "other" : version;
    let count = this.#versions.get(key);
    if (count === undefined) this.#versions.set(key, (count = { unary: 0, stream: 0 }));
    if (isStream) count.stream++;
    else count.unary++;
  }

  received(method: number, bytes: number): void {
    this.#add(method, edgeCounters.messagesReceived);
    this.#numbers[this.#totals + edgeCounters.total.bytesReceived]! += bytes;
  }

  sent(method: number, bytes: number): void {
    this.#add(method, edgeCounters.messagesSent);
    this.#numbers[this.#totals + edgeCounters.total.bytesSent]! += bytes;
  }

  ended(method: number, code: GrpcCode, seconds: number): void {
    this.#add(method, edgeCounters.ended + code);
    let bucket = 0;
    while (bucket < edgeHandlingBounds.length && seconds > edgeHandlingBounds[bucket]!) bucket++;
    this.#add(method, edgeCounters.handling + bucket);
    this.#numbers[method * edgeCounters.perMethod + edgeCounters.handlingMicroseconds]! += seconds * 1e6;
  }

  #add(method: number, offset: number): void {
    this.#numbers[method * edgeCounters.perMethod + offset]!++;
  }
}
