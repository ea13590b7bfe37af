/**
 * Serves /debug/vars in the format of Go's expvar, as etcd does. Monitoring agents read `memstats` and `raft.status`
 * from it. Only the Go memory statistics with a V8 equivalent are included. They describe the main thread, except for
 * `Sys`, which covers the process.
 * Thread: main.
 */
import { openFilesMax } from "../platform/metrics/index.js";

/** Returns the response body. `raftStatus` is null until the member has started. */
export function debugVars(commandLine: readonly string[], raftStatus: object | null): string {
  const { rss, heapTotal, heapUsed } = process.memoryUsage();
  const vars = {
    cmdline: commandLine,
    file_descriptor_limit: openFilesMax() ?? 0,
    memstats: { Alloc: heapUsed, Sys: rss, HeapAlloc: heapUsed, HeapSys: heapTotal, HeapInuse: heapUsed },
    "raft.status": raftStatus,
  };
  const lines = Object.entries(vars).map(([name, value]) => `${JSON.stringify(name)}: ${JSON.stringify(value)}`);
  return `{\n${lines.join(",\n")}\n}\n`;
}
