import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeKeyValue } from "../../proto/index.js";
import { Bucket, metaKey, revisionKey, type RecordVisitor, type ScanPosition } from "../backend/index.js";
import { findHistoryProblems } from "./history-check.js";

interface Change {
  readonly main: number;
  readonly sub?: number;
  readonly key: string;
  /** Absent for a tombstone. */
  readonly version?: number;
  readonly created?: number;
  readonly lease?: bigint;
}

const problemsOf = (changes: readonly Change[], compacted = 0): Promise<readonly string[]> => {
  const scanRecords = (position: ScanPosition, _: unknown, visitor: RecordVisitor): boolean => {
    if (position.main > 0) return false;
    for (const { main, sub = 0, key, version, created = main, lease = 0n } of changes) {
      const put = { createRevision: created, modRevision: main, version: version ?? 0, lease };
      const bytes = encodeKeyValue({ key: Buffer.from(key), ...(version === undefined ? {} : put) });
      visitor.visit(main, sub, version === undefined, bytes, 0, bytes.length);
      position.main = main;
    }
    return true;
  };
  const get = (bucket: Bucket, key: Uint8Array): Uint8Array | undefined =>
    bucket === Bucket.Meta && compacted > 0 && key === metaKey.finishedCompactRevision
      ? revisionKey(compacted, 0)
      : undefined;
  const leases = [{ key: Buffer.from("000000000000000a", "hex"), value: new Uint8Array(0) }];
  return findHistoryProblems({ backend: { get, scanRecords }, yield: () => Promise.resolve(), leases });
};

test("finds no problems in a history without gaps, also after a compaction", async () => {
  const changes: Change[] = [
    { main: 2, key: "a", version: 1, lease: 10n },
    { main: 3, key: "a", version: 2, created: 2 },
    { main: 3, sub: 1, key: "b", version: 1 },
    { main: 4, key: "a" },
    { main: 5, key: "a", version: 1 },
  ];
  assert.deepEqual(await problemsOf(changes), []);
  assert.deepEqual(await problemsOf(changes.slice(1), 3), []);
});

test("reports missing revisions and inconsistent records", async () => {
  const first = { main: 2, key: "a", version: 1 };
  const cases: readonly [Change, RegExp][] = [
    [{ main: 4, key: "a", version: 2, created: 2 }, /revision 4\.0 comes after 2\.0: revisions are missing/],
    [{ main: 3, sub: 1, key: "b", version: 1 }, /revision 3\.1 comes after 2\.0/],
    [{ main: 3, key: "a", version: 3, created: 2 }, /at revision 3\.0 the key "a" is version 3 .*should be version 2/],
    [{ main: 3, key: "b" }, /the key "b" is deleted, but did not exist/],
    [
      { main: 3, key: "b", version: 1, lease: 11n },
      /the key "b" belongs to the lease 000000000000000b, which does not/,
    ],
  ];
  for (const [change, expected] of cases) {
    const found = await problemsOf([first, change]);
    assert.equal(found.length, 1, String(expected));
    assert.match(found[0]!, expected);
  }
});
