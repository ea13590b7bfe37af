/** Converts V8's profiles of the threads to stack samples, with locations mapped back to the source files. */
import type { HeapProfiler, Runtime } from "node:inspector";
import { cpuIntervalMs, sourceLocation, type ThreadProfile } from "../../platform/base/index.js";
import { ProfileWriter, type Frame } from "./profile-writer.js";

/** V8's node for idle time. It is omitted, because a sleeping thread uses no CPU. */
const idle = "(idle)";
/** V8's root node. It is omitted, because it is on every stack. */
const root = "(root)";

/** Returns a profile of CPU time. */
export function cpuProfile(threads: readonly ThreadProfile[], seconds: number): ProfileWriter {
  const sampleNs = cpuIntervalMs * 1e6;
  const writer = new ProfileWriter({
    values: [
      ["samples", "count"],
      ["cpu", "nanoseconds"],
    ],
    period: sampleNs,
    seconds,
  });
  for (const { thread, cpu } of threads) {
    const nodes = cpu?.nodes ?? [];
    const callers = new Map(nodes.flatMap((node) => (node.children ?? []).map((child) => [child, node] as const)));
    for (const node of nodes) {
      const hits = node.hitCount ?? 0;
      if (hits === 0 || node.callFrame.functionName === idle) continue;
      const stack: Frame[] = [];
      for (let at: typeof node | undefined = node; at !== undefined; at = callers.get(at.id)) {
        if (at.callFrame.functionName !== root) stack.push(frameOf(at.callFrame));
      }
      writer.add([...stack, threadFrame(thread)], [hits, hits * sampleNs], thread);
    }
  }
  return writer;
}

/** Returns a profile of live memory by allocation site. */
export function heapProfile(threads: readonly ThreadProfile[]): ProfileWriter {
  const writer = new ProfileWriter({ values: [["inuse_space", "bytes"]] });
  for (const { thread, heap, bufferBytes = 0 } of threads) {
    const visit = (node: HeapProfiler.SamplingHeapProfileNode, callers: readonly Frame[]): void => {
      const isRoot = node.callFrame.functionName === root;
      const stack = isRoot ? callers : [frameOf(node.callFrame), ...callers];
      if (node.selfSize > 0) writer.add(stack, [node.selfSize], thread);
      for (const child of node.children) visit(child, stack);
    };
    const bottom = [threadFrame(thread)];
    if (heap !== undefined) visit(heap, bottom);
    if (bufferBytes > 0) writer.add([{ name: "(buffers)", file: "", line: 0 }, ...bottom], [bufferBytes], thread);
  }
  return writer;
}

export const threadFrame = (thread: string): Frame => ({ name: `thread ${thread}`, file: "", line: 0 });

/**
 * Converts a V8 call frame. The function name is qualified with its module, like a Go function with its package, so
 * that pprof can distinguish functions of the same name.
 */
function frameOf({ functionName, url, lineNumber }: Runtime.CallFrame): Frame {
  if (url === "") return { name: functionName === "" ? "(anonymous)" : functionName, file: "", line: 0 };
  const { file, line } = sourceLocation(url, lineNumber + 1);
  const module = /([^/:]+?)(?:\.[jt]s)?$/.exec(file)?.[1] ?? file;
  return { name: `${module}.${functionName === "" ? `func${line}` : functionName}`, file, line };
}
