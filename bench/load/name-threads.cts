/**
 * Preloaded into a profiled server (node --require) to name its threads in /proc, which Node 20 does not do. A worker is
 * named after its file. Threads that already exist at preload time belong to V8. The main thread, identified by its ID,
 * and libuv's pool keep the name "node".
 */
const { readdirSync, readlinkSync, writeFileSync } = process.getBuiltinModule("node:fs");
const { basename } = process.getBuiltinModule("node:path");
const { syncBuiltinESMExports } = process.getBuiltinModule("node:module");
const threads = process.getBuiltinModule("node:worker_threads");

const flag = "--thread-name=";

function nameThread(id: string, name: string): void {
  try {
    writeFileSync(`/proc/self/task/${id}/comm`, name);
  } catch {
    // The thread has exited.
  }
}

const ownId = (): string => basename(readlinkSync("/proc/thread-self"));

if (threads.isMainThread) {
  // A new thread inherits its creator's name, so the main thread is not renamed.
  for (const id of readdirSync("/proc/self/task")) if (id !== ownId()) nameThread(id, "v8");
  const { Worker } = threads;
  class NamedWorker extends Worker {
    constructor(file: string | URL, options: ConstructorParameters<typeof Worker>[1]) {
      const name = basename(String(file)).replace(/\.worker\.js$/, "");
      super(file, { ...options, argv: [`${flag}${name}`] });
    }
  }
  threads.Worker = NamedWorker;
  syncBuiltinESMExports();
} else {
  const name = process.argv.find((argument) => argument.startsWith(flag));
  if (name !== undefined) nameThread(ownId(), name.slice(flag.length));
}
