/** The values that the load writes. Each starts with a stamp, from which a watcher times and verifies its event. */
import { randomBytes } from "node:crypto";
import { EventType, type Event } from "../../../src/proto/index.js";

export interface Stamp {
  /** When the write was due, by `clockMs`. */
  readonly dueMs: number;
  /** The revision that the write replaces, or 0 if it creates the object. */
  readonly previousRevision: number;
  /** Index of the phase in which the write was due. */
  readonly phase: number;
}

const stampBytes = 17;
const noise = randomBytes(4 << 20);

/** Returns a monotonic time that all threads share. */
export function clockMs(): number {
  const [seconds, nanoseconds] = process.hrtime();
  return 1e3 * seconds + nanoseconds / 1e6;
}

/** Returns an incompressible value of half to one and a half times `meanBytes`. */
export function newValue(meanBytes: number, { dueMs, previousRevision, phase }: Stamp): Buffer {
  const value = Buffer.allocUnsafe(Math.floor(meanBytes * (0.5 + Math.random())));
  noise.copy(value, 0, Math.floor(Math.random() * (noise.length - value.length)));
  value.writeDoubleLE(dueMs, 0);
  value.writeDoubleLE(previousRevision, 8);
  value.writeUint8(phase, 16);
  return value;
}

export function stampOf(value: Uint8Array): Stamp {
  const view = new DataView(value.buffer, value.byteOffset, stampBytes);
  return { dueMs: view.getFloat64(0, true), previousRevision: view.getFloat64(8, true), phase: view.getUint8(16) };
}

/** Returns what is wrong with an event that follows one of `lastRevision`, or null. Each write changes one key. */
export function eventProblem({ type, kv, prevKv }: Event, lastRevision: number): string | null {
  if (kv === undefined || kv.modRevision <= lastRevision) return "is out of order";
  const isPut = type === EventType.PUT;
  if (isPut && kv.value.length < stampBytes) return "lacks its value";
  const expected = isPut ? stampOf(kv.value).previousRevision : undefined;
  if (expected !== 0 && (prevKv?.value.length ?? 0) < stampBytes) return "lacks its previous value";
  return isPut && (prevKv?.modRevision ?? 0) !== expected ? "has the wrong previous value" : null;
}
