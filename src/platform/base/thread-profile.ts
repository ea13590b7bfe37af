/**
 * V8's profiles of the calling thread: each thread of the server is asked for its own. What is native there, and threads
 * of Rust, are not in them.
 * Any thread.
 */
import type { HeapProfiler, Profiler, Session } from "node:inspector";

/** What is wanted of each thread. */
export type ProfileRequest = { readonly kind: "cpu"; readonly seconds: number } | { readonly kind: "heap" };

/** The answer, which travels between threads as JSON. */
export interface ThreadProfile {
  readonly thread: string;
  /** Where the thread was at each look that found it at work. */
  readonly cpu?: Pick<Profiler.Profile, "nodes">;
  /** What is held, by who has allocated it; a sample of it. */
  readonly heap?: HeapProfiler.SamplingHeapProfileNode;
  /** Bytes of buffers, which are not in the heap. */
  readonly bufferBytes?: number;
}

/** As often as Go looks. */
export const cpuIntervalMs = 10;
/** One allocation is looked at for so many bytes, as in Go. */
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

/** Samples what is allocated from now on: a heap's profile knows of nothing before. */
export async function sampleHeap(): Promise<void> {
  heapSession ??= openSession();
  await postOf(await heapSession)("HeapProfiler.startSampling", { samplingInterval: heapIntervalBytes });
}

/** Rejects while such a profile is being made already. */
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
