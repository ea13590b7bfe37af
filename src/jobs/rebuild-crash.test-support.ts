/**
 * Test data for the rebuild tests. When run as a program, it opens a backend and kills itself in the middle of a
 * rebuild.
 */
import assert from "node:assert/strict";
import { pathToFileURL } from "node:url";
import { encodeLease } from "../proto/index.js";
import { encodeUint64, LmdbBackend, lmdbBackendDefaults, type Backend } from "../storage/backend/index.js";
import { RebuildJob } from "./rebuild-job.js";

export const crashEntries = 2000;
export const crashEntryBytes = 2000;
/** Number of entries that are applied before a snapshot is installed. */
export const oldEntries = 100;

/** Applies the test entry `index`, which writes one or two records and changes a small bucket. */
export function applyEntry(backend: Backend, index: number, bytes: number): void {
  for (let sub = 0; sub <= index % 2; sub++) {
    const at = backend.beginRecord(index + 1, sub, index % 7 === 0, bytes);
    // A KeyValue with only a value. Its length is always encoded as a three-byte varint.
    const length = bytes - 4;
    backend.recordBlock.set([0x2a, 0x80 | (length & 127), 0x80 | ((length >> 7) & 127), length >> 14], at);
    backend.recordBlock.fill(index, at + 4, at + bytes);
    backend.endRecord(at + bytes);
  }
  const id = 1 + (index % 50);
  if (index % 5 === 0) backend.delete("lease", encodeUint64(id));
  else backend.put("lease", encodeUint64(id), encodeLease({ ID: BigInt(id), TTL: index }));
  backend.endEntry(index, 1);
}

/**
 * Main function of the crash test's child process: writes entries, defragments (or installs `file`), and kills itself
 * with SIGKILL at `point`.
 */
async function crash(point: string, dbPath: string, file: string | undefined): Promise<void> {
  const backend = LmdbBackend.open({
    ...lmdbBackendDefaults,
    dbPath,
    onFatal: (error) => assert.fail(error),
    startRebuild: (init) => {
      let settle: { resolve: () => void; reject: (error: Error) => void };
      const thread = new RebuildJob(init, {
        post: (response) => (response.type === "done" ? settle.resolve() : settle.reject(new Error(response.message))),
        sleep: (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds)),
        at: (reached) => reached === point && process.kill(process.pid, "SIGKILL"),
      });
      const request = (message: Parameters<RebuildJob["handle"]>[0]): Promise<void> =>
        new Promise((resolve, reject) => {
          settle = { resolve, reject };
          void thread.handle(message);
        });
      return {
        copy: () => request({ type: "copy", pace: "normal" }),
        finish: () => request({ type: "finish" }),
        build: (file) => request({ type: "build", file }),
        replace: () => request({ type: "replace" }),
        cancel: () => void thread.handle({ type: "cancel" }),
        end: () => request({ type: "end" }),
      };
    },
  });
  const entries = file === undefined ? crashEntries : oldEntries;
  for (let index = 1; index <= entries; index++) applyEntry(backend, index, crashEntryBytes);
  await backend.flush();
  process.stdout.write("flushed\n");
  if (file === undefined) await backend.defragment();
  else await backend.finishInstall(await backend.beginInstall(file), () => {});
  assert.fail(`never reached ${point}`);
}

const [, program, point, dbPath, file] = process.argv;
if (import.meta.url === pathToFileURL(program!).href) await crash(point!, dbPath!, file);
