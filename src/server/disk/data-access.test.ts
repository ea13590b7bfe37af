import assert from "node:assert/strict";
import { accessSync, chmodSync, existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { DataDirError, filesIn, checkPathsUsable, type Access } from "./data-access.js";

let root = "";
beforeEach(() => {
  root = createTemporaryDir();
});
afterEach(() => rmSync(root, { recursive: true }));

const at = (name: string): string => join(root, name);

function errorMessage(dirs: readonly string[], files: readonly string[], access?: Access): string {
  try {
    checkPathsUsable({ dirs: dirs.map(at), files: () => files.map(at) }, access);
  } catch (error) {
    assert.ok(error instanceof DataDirError, String(error));
    return error.message;
  }
  return "";
}

/** Returns an access(2) that fails with `code` for `name`. */
const denying =
  (name: string, code: string): Access =>
  (path, mode) => {
    if (path === at(name)) throw Object.assign(new Error(`${code}: access`), { code });
    accessSync(path, mode);
  };

test("accepts accessible and missing paths, and creates nothing", () => {
  mkdirSync(at("data/member"), { recursive: true });
  writeFileSync(at("data/member/lock"), "");
  assert.equal(errorMessage(["data", "data/member", "data/member/wal"], ["data/member/lock", "data/member/none"]), "");
  assert.equal(errorMessage(["a/b/c/d"], []), "");
  assert.ok(!existsSync(at("a")) && !existsSync(at("data/member/wal")));
});

test("reports a directory or file of another user, with its owner and a remedy", () => {
  mkdirSync(at("data"));
  chmodSync(at("data"), 0o750);
  writeFileSync(at("data/segment"), "");
  const dirError = errorMessage(["data"], [], denying("data", "EACCES"));
  assert.match(
    dirError,
    /^\S+data cannot be used: this process runs as user \d+ .*owner is user \d+, its mode 750.*chown/,
  );
  assert.match(
    errorMessage(["data"], ["data/segment"], denying("data/segment", "EPERM")),
    /segment cannot be used.*chown/,
  );
});

test("a missing directory requires a writable ancestor", () => {
  mkdirSync(at("parent"));
  assert.match(
    errorMessage(["parent/data/member"], [], denying("parent", "EACCES")),
    /parent cannot be used.*Nothing was/,
  );
});

test("reports a read-only file system", () => {
  mkdirSync(at("data"));
  assert.match(errorMessage(["data"], [], denying("data", "EROFS")), /mounted read-only\. Mount it read-write/);
  assert.match(errorMessage(["data"], [], denying("data", "EIO")), /the operating system returned EIO/);
});

test("reports a file in place of a directory or any of its ancestors, and a directory in place of a file", () => {
  writeFileSync(at("file"), "");
  mkdirSync(at("folder"));
  for (const path of ["file", "file/data", "file/data/member"]) {
    assert.match(errorMessage([path], []), /file is not a directory\. Choose another --data-dir/, path);
  }
  assert.match(errorMessage(["folder"], ["folder"]), /folder is not a file/);
});

test("reports dangling and circular symbolic links, and follows links to directories", () => {
  symlinkSync(at("nowhere"), at("dangling"));
  symlinkSync(at("circle"), at("circle"));
  mkdirSync(at("folder"));
  symlinkSync(at("folder"), at("link"));
  assert.match(errorMessage(["dangling/member"], []), /dangling is a symbolic link to a path that does not exist/);
  assert.match(errorMessage(["circle"], []), /the operating system returned ELOOP/);
  assert.equal(errorMessage(["link", "link/member"], []), "");
});

test("filesIn returns the matching files, and none for a path that is not a directory", () => {
  mkdirSync(at("wal"));
  for (const name of ["b.seg", "a.seg", "other"]) writeFileSync(at(`wal/${name}`), "");
  assert.deepEqual(filesIn(at("wal"), /\.seg$/), [at("wal/a.seg"), at("wal/b.seg")]);
  assert.deepEqual([filesIn(at("none"), /./), filesIn(at("wal/other"), /./)], [[], []]);
});
