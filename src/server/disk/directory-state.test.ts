import assert from "node:assert/strict";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { placeholderContent } from "../../storage/snap/index.js";
import { classifyDataDir, type DirectoryKind } from "./directory-state.js";
import { memberPaths, type MemberPaths } from "./member-paths.js";

/** Returns the path and the content of each file that a row can name. */
const filesOf = (paths: MemberPaths) =>
  ({
    lmdb: [paths.dbPath, `${"\0".repeat(24)}\xde\xc0\xef\xbe`],
    bbolt: [paths.dbPath, `${"\0".repeat(16)}\xed\xda\x0c\xed`],
    garbage: [paths.dbPath, "garbage"],
    placeholder: [paths.dbPath, placeholderContent],
    wal: [join(paths.walDir, "0000000000000001-00000001.seg"), ""],
    etcdWal: [join(paths.walDir, "0000000000000000-0000000000000000.wal"), ""],
    pair: [paths.pairFile, ""],
    walNote: [paths.walDirNote, "/elsewhere"],
    making: [join(paths.makingDir, "file"), ""],
    aside: [join(paths.asideDir, "file"), ""],
    bootstrap: [paths.bootstrapMark, ""],
    repair: [paths.repairMark, ""],
    rejoin: [paths.rejoinMark, paths.walDir],
    rejoinOfOtherWal: [paths.rejoinMark, "/elsewhere"],
  }) as const;

const rows: readonly (readonly [DirectoryKind, ...(keyof ReturnType<typeof filesOf>)[]])[] = [
  ["empty"],
  ["empty", "wal", "aside", "rejoin"],
  ["no-database", "wal", "aside", "rejoinOfOtherWal"],
  ["no-database", "wal", "rejoin"],
  ["no-database", "etcdWal", "bootstrap"],
  ["member", "lmdb", "wal"],
  ["member", "garbage", "wal"],
  ["member", "lmdb", "wal", "aside", "rejoin", "making"],
  ["etcd-member", "bbolt", "etcdWal", "bootstrap", "repair"],
  ["unfinished", "placeholder", "wal"],
  ["unfinished", "making"],
  ["bootstrapping", "bootstrap"],
  ["bootstrapping", "bootstrap", "lmdb", "wal"],
  ["repairing", "repair", "wal"],
  ["repairing", "repair", "lmdb", "wal"],
  ["lost-wal", "lmdb", "pair"],
  ["no-wal", "lmdb", "pair", "walNote"],
  ["no-wal", "lmdb"],
  ["no-wal", "bbolt", "bootstrap"],
  ["foreign-database", "bbolt", "wal", "bootstrap"],
  ["foreign-wal", "lmdb", "etcdWal", "bootstrap"],
  ["foreign-wal", "bbolt", "etcdWal", "wal"],
];

for (const [kind, ...names] of rows) {
  test(`a data directory with [${names.join(", ")}] is ${kind}`, (t) => {
    const paths = memberPaths(createTemporaryDir(), "");
    t.after(() => rmSync(paths.dataDir, { recursive: true }));
    for (const [path, content] of names.map((name) => filesOf(paths)[name])) {
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, content, "latin1");
    }
    assert.equal(classifyDataDir(paths).kind, kind);
  });
}
