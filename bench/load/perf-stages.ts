/**
 * Attributes each thread's CPU time to stages, using `perf record -g` of a server started with --perf-basic-prof. A
 * sample is assigned to the first rule that matches one of its frames, starting with the innermost frame.
 */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";

/** Number of samples per stage for one thread. */
interface ThreadStages {
  readonly id: number;
  readonly samples: number;
  readonly stages: ReadonlyMap<string, number>;
}

interface Rule {
  readonly stage: string;
  readonly pattern: RegExp;
}

const rule = (stage: string, pattern: RegExp): Rule => ({ stage, pattern });

const sleeping = "sleeping, wake-ups, event loop";
const waking = rule("waking another thread", /napi_call_threadsafe_function|eventfd_write|uv_async_send/);

/** Rules for threads that run no JavaScript. */
const nativeRules: readonly Rule[] = [
  waking,
  rule("disk: sync", /ext4_sync_file|do_fsync|fdatasync|msync/),
  rule("disk: write", /pwrite|writev \(|vfs_writev|__GI___writev/),
  rule("LMDB B-tree", /mdb_|WriteWorker/),
  rule("sockets: send", /sys_sendto|sock_sendmsg|__send /),
  rule("sockets: receive", /sys_recvfrom|__libc_recv/),
  rule(sleeping, /epoll_wait|epoll_pwait|futex|pthread_cond/),
  rule("etcd-ts native code", /etcd_core::|etcd_addon|etcd-ts-native/),
  rule("garbage collection, compiling", /v8::/),
];

/** Rules for the work that V8 and libuv do on JavaScript threads. */
const engineRules: readonly Rule[] = [rule("garbage collection", /Heap::CollectGarbage|Scavenger|MarkCompact/), waking];

/**
 * Rules that match the source file of the innermost JavaScript frame. Native functions are attributed to their caller.
 */
const sourceFileRules: readonly Rule[] = [
  rule("dispatch and validate calls", /src\/api\/|src\/proto\//),
  rule("edge: drain", /src\/platform\/native\/(edge|call-batch)/),
  rule("replies: encode and send", /src\/platform\/native\/reply-batch|src\/apply\/requests\/response/),
  rule("mailboxes", /src\/platform\/native\/mailbox|src\/apply\/messages|src\/server\/requests\/apply-client/),
  rule("WAL: encode and submit records", /src\/storage\/wal|src\/platform\/native\/wal/),
  rule("Raft", /src\/raft\//),
  rule("proposals, waiters, Ready loop", /src\/server\//),
  rule("apply: entries and requests", /src\/apply\//),
  rule("key index", /src\/storage\/mvcc\/key-index/),
  rule("MVCC store and records", /src\/storage\/mvcc\//),
  rule("backend: segments, commits", /src\/storage\/backend\/|node_modules\/lmdb/),
  rule("metrics", /src\/platform\/metrics\//),
];

const scriptFrame = /^\t\s*[0-9a-f]+ (.*)$/;

/** Reads a perf.data file with `perf script` and counts the samples by thread and stage. */
export async function readStages(perfData: string): Promise<ThreadStages[]> {
  const child = spawn("perf", ["script", "-i", perfData, "-F", "tid,ip,sym,dso"], {
    stdio: ["ignore", "pipe", "pipe"],
  });
  let stderr = "";
  child.stderr.on("data", (chunk: Buffer) => (stderr += chunk.toString()));
  const exited = new Promise<number | null>((resolve) => child.once("close", resolve));
  const threads = new Map<number, { samples: number; stages: Map<string, number> }>();
  let id = 0;
  let frames: string[] = [];
  const countSample = (): void => {
    if (frames.length === 0) return;
    const thread = threads.get(id) ?? { samples: 0, stages: new Map<string, number>() };
    threads.set(id, thread);
    const stage = stageOf(frames);
    thread.samples++;
    thread.stages.set(stage, (thread.stages.get(stage) ?? 0) + 1);
    frames = [];
  };
  for await (const line of createInterface({ input: child.stdout })) {
    const frame = scriptFrame.exec(line);
    if (frame !== null) frames.push(frame[1]!);
    else if (line.trim() === "") countSample();
    else id = Number(/\d+/.exec(line)?.[0] ?? 0);
  }
  countSample();
  const code = await exited;
  if (code !== 0 || threads.size === 0) throw new Error(`perf script exited with code ${code}: ${stderr}`);
  return [...threads].map(([thread, { samples, stages }]) => ({ id: thread, samples, stages }));
}

/** Returns the stage of one sample. `frames` starts with the innermost frame. */
function stageOf(frames: readonly string[]): string {
  const isJs = frames.some((frame) => frame.includes("JSEntry") || frame.includes("SpinEventLoop"));
  if (!isJs) return firstMatch(frames, nativeRules) ?? "other";
  const engine = firstMatch(frames, engineRules);
  if (engine !== undefined) return engine;
  return firstMatch(frames, sourceFileRules) ?? sleeping;
}

function firstMatch(frames: readonly string[], rules: readonly Rule[]): string | undefined {
  for (const frame of frames) {
    for (const { stage, pattern } of rules) if (pattern.test(frame)) return stage;
  }
  return undefined;
}
