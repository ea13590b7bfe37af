/** Sends writes and reads at a fixed rate, whether or not earlier ones have completed, and records what they cost. */
import { setTimeout as delay } from "node:timers/promises";
import type { Client } from "./clients.js";

export const promptMsMax = 100;
/** Time after the start of the fault within which clients should have recovered. */
export const recoveryMs = 5000;

const intervalMs = 10;

export interface Impact {
  /** Percentage of the requests that failed or took longer than `promptMsMax`. */
  readonly affected: number;
  /** The same, of the requests that were sent after `recoveryMs`. */
  readonly affectedLater: number;
  /** The p99 of the time from a write's response to its event. An event that is missing counts until the end of the run. */
  readonly watchLagMs: number;
}

/** Sends one write and one read every `intervalMs`. `prefix` must not have been used before. */
export async function measureImpact(client: Client, prefix: string, durationMs: number): Promise<Impact> {
  const startMs = performance.now();
  const nowMs = (): number => performance.now() - startMs;
  const requests: { readonly dueMs: number; isPrompt: boolean }[] = [];
  const writes: { readonly revision: number; readonly respondedMs: number; watchedMs?: number }[] = [];
  const track = (dueMs: number, response: Promise<unknown>): void => {
    const request = { dueMs, isPrompt: false };
    requests.push(request);
    response.then(
      () => (request.isPrompt = nowMs() - dueMs <= promptMsMax),
      () => {},
    );
  };
  for (let dueMs = 0; dueMs < durationMs + promptMsMax; dueMs += intervalMs) {
    // This process also carries the peer traffic. With one request per turn of its event loop, it would never catch up.
    if (dueMs > nowMs()) await delay(dueMs - nowMs());
    const { watchedRevision } = client;
    for (const write of writes) if (write.revision <= watchedRevision) write.watchedMs ??= nowMs();
    if (dueMs >= durationMs) continue;
    const key = `${prefix}-${dueMs}`;
    track(
      dueMs,
      client.write(key).then((revision) => writes.push({ revision, respondedMs: nowMs() })),
    );
    track(dueMs, client.read(key));
  }
  const affectedSince = (sinceMs: number): number => {
    const sent = requests.filter(({ dueMs }) => dueMs >= sinceMs);
    return (100 * sent.filter(({ isPrompt }) => !isPrompt).length) / sent.length;
  };
  const lags = writes.map(({ respondedMs, watchedMs = nowMs() }) => watchedMs - respondedMs).sort((a, b) => a - b);
  return {
    affected: affectedSince(0),
    affectedLater: affectedSince(recoveryMs),
    watchLagMs: lags[Math.floor(0.99 * lags.length)] ?? Number.NaN,
  };
}
