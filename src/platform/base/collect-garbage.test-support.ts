/** Garbage collection on demand, for tests that measure memory. */
import { Session } from "node:inspector/promises";

/** Runs a full collection. Unlike `gc()`, it needs no V8 flag. */
export async function collectAllGarbage(): Promise<void> {
  const session = new Session();
  session.connect();
  await session.post("HeapProfiler.collectGarbage");
  // Disconnecting from within the inspector's callback would deadlock.
  await new Promise((resolve) => setImmediate(resolve));
  session.disconnect();
}
