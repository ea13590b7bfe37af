import assert from "node:assert/strict";
import { test } from "node:test";
import { prefixEnd, SeededPrng } from "../../platform/base/index.js";
import type { KeyUsage, UsageRequest } from "../../proto/index.js";
import { imageOf, KeyIndexLoader } from "./key-index-image.js";
import { KeyIndex } from "./key-index.js";
import { listChildren, type KeyInterval } from "./prefix-children.js";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const ungrouped = "(ungrouped)";

function add(sums: Map<string, KeyUsage>, name: string, usage: KeyUsage): void {
  const { keys = 0, bytes: size = 0, oldRevisions = 0, oldBytes = 0 } = sums.get(name) ?? {};
  if (usage.keys + usage.oldRevisions === 0) return;
  sums.set(name, {
    keys: keys + usage.keys,
    bytes: size + usage.bytes,
    oldRevisions: oldRevisions + usage.oldRevisions,
    oldBytes: oldBytes + usage.oldBytes,
  });
}

function listAll(
  index: KeyIndex,
  request: UsageRequest,
  intervals: readonly KeyInterval[],
): [Map<string, KeyUsage>, number] {
  const sums = new Map<string, KeyUsage>();
  let calls = 0;
  for (let start: Uint8Array | null = request.start; start !== null; calls++) {
    const page = listChildren(index, { ...request, start }, intervals);
    for (const { name, usage } of page.children) add(sums, Buffer.from(name).toString("latin1"), usage!);
    add(sums, ungrouped, page.ungrouped);
    start = page.next;
  }
  return [sums, calls];
}

function requestOf(prefix: string, more: Partial<UsageRequest> = {}): UsageRequest {
  const flags = { groupsOnly: false, history: false, serializable: false, largest: 0 };
  return { prefix: bytes(prefix), separator: bytes("/"), start: bytes(""), ...flags, ...more };
}

test("listings equal a sum over the stored writes, for any prefix, separator and readable ranges", () => {
  const prng = new SeededPrng(7);
  const below = (limit: number): number => prng.uint32() % limit;
  const word = (length: number): string => Array.from({ length }, () => "/ab\xff\0"[below(5)]).join("");
  let index = new KeyIndex();
  const model = new Map<string, { main: number; isPut: boolean; bytes: number }[]>();
  for (let revision = 1; revision <= 30_000; revision++) {
    const key = word(1 + below(8));
    const writes = model.get(key) ?? [];
    model.set(key, writes);
    // The shortest keys are rarely deleted, so that their histories take several blocks.
    const isPut = writes.at(-1)?.isPut !== true || below(key.length === 1 ? 200 : 2) > 0;
    const valueBytes = isPut ? below(1_000_000) : 0;
    if (isPut) index.put(bytes(key), 0, key.length, revision, 0, valueBytes);
    else index.tombstone(bytes(key), 0, key.length, revision, 0);
    writes.push({ main: revision, isPut, bytes: key.length + valueBytes });
  }
  const compact = (at: number): void => {
    for (const scan = index.compaction(at); scan.step(1000););
    for (const [key, writes] of model) {
      const kept = writes.findLast(({ main }) => main <= at);
      const left = writes.filter((write) => write.main >= at || (write === kept && write.isPut));
      model.set(key, left);
    }
  };
  const reload = (): void => {
    const loaded = new KeyIndex();
    const loader = new KeyIndexLoader(loaded);
    for (const chunk of imageOf(index, Infinity)) if (chunk.length > 0) loader.add(chunk);
    loader.end();
    index = loaded;
  };
  for (let round = 0; round < 100; round++) {
    if (round % 30 === 29) compact(round * 330);
    if (round % 20 === 19) reload();
    const [prefix, separator] = [word(below(3)), word(below(3))];
    const [groupsOnly, history] = [below(2) === 0, below(2) === 0];
    const end = prefixEnd(bytes(prefix));
    const [gapStart, gapEnd] = [prefix + word(3), prefix + word(3)].sort() as [string, string];
    const intervals = [
      { start: bytes(prefix), end: bytes(gapStart) },
      { start: bytes(gapEnd), end: end.equals(bytes("\0")) ? null : end },
    ];
    const expected = new Map<string, KeyUsage>();
    for (const [key, writes] of model) {
      if (!key.startsWith(prefix) || (key >= gapStart && key < gapEnd)) continue;
      const from = prefix.length + Number(prefix === "" || prefix.endsWith(separator));
      const at = separator === "" ? -1 : key.indexOf(separator, from);
      const name = at !== -1 ? key.slice(0, at + separator.length) : groupsOnly ? ungrouped : key;
      const last = writes.at(-1);
      const [keys, size] = last?.isPut ? [1, last.bytes] : [0, 0];
      const old = {
        oldRevisions: writes.length - keys,
        oldBytes: writes.reduce((sum, each) => sum + each.bytes, -size),
      };
      if (!history) Object.assign(old, { oldRevisions: 0, oldBytes: 0 });
      add(expected, name, { keys, bytes: size, ...old });
    }
    const request = requestOf(prefix, { separator: bytes(separator), groupsOnly, history });
    assert.deepEqual(listAll(index, request, intervals)[0], expected, `round ${round}`);
  }
});

test("a million keys are summed in one call, and are visited only a few thousand at a time", () => {
  const index = new KeyIndex();
  for (let i = 0; i < 1_000_000; i++) {
    const key = bytes(`/${i % 10}/${String(i).padStart(7, "0")}`);
    index.put(key, 0, key.length, i + 1, 0, 90);
  }
  const all = [{ start: bytes("\0"), end: null }];
  const [sums, calls] = listAll(index, requestOf(""), all);
  assert.deepEqual([sums.size, sums.get("/3/")?.bytes, calls], [10, 10_000_000, 1]);
  const [visited, slices] = listAll(index, requestOf("", { history: true }), all);
  assert.deepEqual(visited, sums);
  assert.ok(slices >= 200, `${slices} calls`);
});
