/**
 * Collects V8 CPU and heap profiles of the calling thread. Each JavaScript thread of the server profiles itself. Native
 * code and Rust threads are not covered.
 *
 * Thread: any.
 */
import type { HeapProfiler, Profiler, Session } from "node:inspector";

/** The kind of profile requested from each thread. */
export type ProfileRequest = { readonly kind: "cpu"; readonly seconds: number } | { readonly kind: "heap" };

/** One thread's profile. It is passed between threads as JSON. */
export interface ThreadProfile {
  readonly thread: string;
  /** Call tree of the samples that were taken while the thread was running. */
  readonly cpu?: Pick<Profiler.Profile, "nodes">;
  /** Sampled live heap memory, by allocating call stack. */
  readonly heap?: HeapProfiler.SamplingHeapProfileNode;
  /** Total size of ArrayBuffers, which are allocated outside the heap. */
  readonly bufferBytes?: number;
}

/** CPU sampling interval, the same as Go's. */
export const cpuIntervalMs = 10;
/** Average number of allocated bytes between heap samples, the same as Go's. */
const heapIntervalBytes = 512 << 10;

type Post = (method: string, params?: object) => Promise<unknown>;

let heapSession: Promise<Session> | null = null;

async function openSession(): Promise<Session> {
  const inspector = await import("node:inspector");
  const session = new inspector.Session();
  session.connect();
  return session;
}

function postOf(session: Session): Post {
  return (method, params) =>
    new Promise((resolve, reject) => {
      session.post(method, params, (error, result) => (error === null ? resolve(result) : reject(error)));
    });
}

/** Starts sampling allocations. A heap profile covers only allocations made after this call. */
export async function sampleHeap(): Promise<void> {
  heapSession ??= openSession();
  await postOf(await heapSession)("HeapProfiler.startSampling", { samplingInterval: heapIntervalBytes });
}

/** Returns the thread's profile as JSON. Rejects if a profile of the same kind is already being collected. */
export async function profileThread(thread: string, request: ProfileRequest): Promise<string> {
  const profile = request.kind === "cpu" ? await cpuProfile(request.seconds) : await heapProfile();
  return JSON.stringify({ thread, ...profile } satisfies ThreadProfile);
}

async function cpuProfile(seconds: number): Promise<Pick<ThreadProfile, "cpu">> {
  const session = await openSession();
  const post = postOf(session);
  try {
    await post("Profiler.enable");
    await post("Profiler.setSamplingInterval", { interval: cpuIntervalMs * 1000 });
    await post("Profiler.start");
    await new Promise((resolve) => setTimeout(resolve, seconds * 1000));
    const { profile } = (await post("Profiler.stop")) as Profiler.StopReturnType;
    return { cpu: { nodes: profile.nodes } };
  } finally {
    session.disconnect();
  }
}

async function heapProfile(): Promise<Pick<ThreadProfile, "heap" | "bufferBytes">> {
  if (heapSession === null) await sampleHeap();
  const post = postOf(await heapSession!);
  const { profile } = (await post("HeapProfiler.getSamplingProfile")) as HeapProfiler.GetSamplingProfileReturnType;
  return { heap: profile.head, bufferBytes: process.memoryUsage().arrayBuffers };
}
