/**
 * Measures the time from a put to its watch event while large ranges fill the same connection. The sizes are those of
 * etcd's TestWatchDelayForEvent.
 */
import { once } from "node:events";
import { connect, type ClientHttp2Session, type ClientHttp2Stream } from "node:http2";
import { setTimeout as delay } from "node:timers/promises";
import { base64, encodeMessage, frame, hangMs, type JsonObject } from "../../../test/support/index.js";
import { newHistogram, percentileMs, recordMs } from "../statistics.js";
import { ratioToEtcd, type Workload } from "./workload.js";

const keys = 100;
const valueBytes = 50_000;
const concurrentRanges = 10;
const events = 200;
const eventIntervalMs = 20;
/** The size to which grpc-go grows its flow-control windows. */
export const windowBytes = 16 << 20;

export function open(session: ClientHttp2Session, method: string): ClientHttp2Stream {
  const path = `/etcdserverpb.${method}`;
  return session.request({ ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers" });
}

/** Makes a KV call and returns the size of its response, which it does not decode. */
export async function call(
  session: ClientHttp2Session,
  method: "Put" | "Range" | "Txn",
  request: JsonObject,
): Promise<number> {
  const stream = open(session, `KV/${method}`);
  let bytes = 0;
  let status: unknown;
  stream.on("data", (chunk: Buffer) => (bytes += chunk.length));
  stream.on("trailers", (trailers: Record<string, unknown>) => (status = trailers["grpc-status"]));
  stream.end(frame(encodeMessage(`etcdserverpb.${method}Request`, request)));
  await once(stream, "close", { signal: AbortSignal.timeout(hangMs) });
  if (status !== "0") throw new Error(`${method} failed`);
  return bytes;
}

/** Puts a watched key `count` times, and returns the delays of its events. */
async function eventDelays(session: ClientHttp2Session, count: number): Promise<{ p50: number; p99: number }> {
  const key = base64("watched");
  const watch = open(session, "Watch/Watch").on("error", () => {});
  const nextResponse = (): Promise<unknown> => once(watch, "data", { signal: AbortSignal.timeout(hangMs) });
  watch.write(frame(encodeMessage("etcdserverpb.WatchRequest", { create_request: { key } })));
  await nextResponse();
  const delays = newHistogram();
  for (let i = 0; i < count; i++) {
    await delay(eventIntervalMs);
    const startMs = performance.now();
    const received = nextResponse().then(() => recordMs(delays, performance.now() - startMs));
    await Promise.all([received, call(session, "Put", { key })]);
  }
  return { p50: percentileMs(delays, 50), p99: percentileMs(delays, 99) };
}

export const sharedConnectionWorkload: Workload = {
  name: "watch-delay",
  title: "watch events while the same connection carries ten ranges of 5 MB",
  resultRows: { p50: ["put to event p50, ms", 2], p99: ["put to event p99, ms", 2], rate: ["ranges, MB/s", 0] },
  run: async (context) => {
    const session = connect(`http://${context.server.address}`, { settings: { initialWindowSize: windowBytes } });
    let isMeasuring = true;
    let bytes = 0;
    const list = async (): Promise<void> => {
      for (;;) {
        const size = await call(session, "Range", { key: base64("a"), range_end: base64("b") });
        if (!isMeasuring) return;
        bytes += size;
      }
    };
    try {
      await once(session, "connect");
      session.setLocalWindowSize(windowBytes);
      const value = base64("v".repeat(valueBytes));
      for (let i = 0; i < keys; i++) await call(session, "Put", { key: base64(`a${i}`), value });
      const startMs = performance.now();
      const measured = eventDelays(session, context.scaled(events))
        .then((delays) => ({ ...delays, rate: bytes / 1000 / (performance.now() - startMs) }))
        .finally(() => (isMeasuring = false));
      const [readings] = await Promise.all([measured, ...Array.from({ length: concurrentRanges }, list)]);
      return readings;
    } finally {
      session.destroy();
    }
  },
  goals: (ours, etcd) => [{ goal: "p99 relative to etcd (at most)", value: ratioToEtcd("p99", ours, etcd), max: 0.25 }],
};
