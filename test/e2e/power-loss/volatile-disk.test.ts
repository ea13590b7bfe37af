/** Checks that the disk loses what a real one may lose, and nothing else. */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { syncPath } from "../../../src/platform/base/index.js";
import { temporaryDir, until, type TemporaryDir } from "../../support/index.js";
import { nothingSurvives, VolatileDisk, volatileDiskSkip } from "./volatile-disk.js";

describe("a volatile disk", { skip: await volatileDiskSkip() }, () => {
  let dir: TemporaryDir;
  let disk: VolatileDisk;
  const path = (name: string): string => join(dir.path, name);
  const original = "o".repeat(64 * 512);

  /** Cuts the power, and returns the files that have survived. */
  async function survivors(survival = nothingSurvives): Promise<Record<string, string>> {
    await disk.cutPower(survival);
    await disk.powerOn();
    return Object.fromEntries(fs.readdirSync(dir.path).map((name) => [name, fs.readFileSync(path(name), "utf8")]));
  }

  beforeEach(async () => {
    dir = await temporaryDir();
    disk = await VolatileDisk.mount(dir.path, 1);
    fs.writeFileSync(path("a"), original, { flush: true });
    syncPath(dir.path);
  });

  afterEach(async () => {
    await disk.unmount();
    await dir.remove();
  });

  test("loses names unless their directory is synced", async () => {
    fs.writeFileSync(path("b"), "new", { flush: true });
    fs.renameSync(path("a"), path("c"));
    fs.unlinkSync(path("c"));
    assert.deepEqual(await survivors(), { a: original });
  });

  test("loses contents unless their file is synced", async () => {
    fs.writeFileSync(path("b"), "new");
    fs.renameSync(path("b"), path("a"));
    syncPath(dir.path);
    assert.deepEqual(await survivors(), { a: "" });
  });

  test("tears a write at sector boundaries, in any order", async () => {
    fs.writeFileSync(path("a"), "n".repeat(original.length), { flag: "r+" });
    const { a = "" } = await survivors({ sectors: 0.5, directoryChanges: 0 });
    assert.match(a, /^(o{512}|n{512}){64}$/);
    assert.match(a, /no+n/);
  });

  test("O_DSYNC makes only its own write durable", async () => {
    fs.appendFileSync(path("a"), "unsynced");
    const fd = fs.openSync(path("a"), fs.constants.O_WRONLY | fs.constants.O_DSYNC);
    fs.writeSync(fd, "n");
    fs.closeSync(fd);
    assert.deepEqual(await survivors(), { a: `n${original.slice(1)}` });
  });

  test("rejects a write that exceeds its free space, until a file is deleted", async () => {
    await disk.configure({ freeBytes: 8192 });
    fs.writeFileSync(path("b"), Buffer.alloc(4096));
    assert.equal(fs.statfsSync(dir.path).bavail, 1);
    assert.throws(() => fs.appendFileSync(path("b"), Buffer.alloc(8192)), { code: "ENOSPC" });
    fs.unlinkSync(path("a"));
    fs.appendFileSync(path("b"), Buffer.alloc(8192));
  });

  test("a sync that a power loss interrupts never succeeds", async () => {
    await disk.arm({ at: /^write a$/, skip: 1, counted: /./, survival: nothingSurvives });
    const rejected = assert.rejects(fs.promises.appendFile(path("a"), "new", { flush: true }), { code: "EIO" });
    await until(() => disk.loss !== null, "the power fails");
    assert.equal(disk.loss!.operation, "sync a");
    assert.deepEqual(await survivors(), { a: original });
    await rejected;
  });
});
