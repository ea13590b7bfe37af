/**
 * Tests that a copy of `member/snap/db` taken while the member writes either holds a state that existed or is rejected.
 */
import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { boltCopyOf, RestoreError } from "../../../src/server/index.js";
import { base64, callAt, chooseSeed, Prng } from "../../support/index.js";
import { ours, Site } from "./harness.js";

const pageBytes = 4096;
const commits = 24;
const copies = 150;

/** Returns the file's content after each of a series of puts, deletes and compactions, which reuse its pages. */
async function successiveFiles(site: Site, prng: Prng): Promise<readonly Buffer[]> {
  const member = await site.start(ours, "--backend-batch-interval=1h");
  const files: Buffer[] = [];
  for (let i = 0; i < commits; i++) {
    const value = base64(`${i} `.repeat(prng.between(1, 3000)));
    const { header } = await callAt(member.port, "KV/Put", { key: base64(`k${prng.below(6)}`), value });
    const { revision } = header as { revision: string };
    if (prng.oneIn(4)) await callAt(member.port, "KV/Compact", { revision, physical: true });
    // Hash commits the database before it responds.
    await callAt(member.port, "Maintenance/Hash", {});
    files.push(readFileSync(site.paths.dbPath));
  }
  await member.kill();
  return files;
}

/** Reads page by page, as `cp` does, while the file advances from one state to later ones. */
function tornCopy(files: readonly Buffer[], prng: Prng): Buffer {
  const pages: Buffer[] = [];
  const rarity = prng.pick([2, 5, 20, 60]);
  for (let state = prng.below(files.length - 1), at = 0; at < files[state]!.length; at += pageBytes) {
    pages.push(files[state]!.subarray(at, at + pageBytes));
    if (prng.oneIn(rarity)) state = Math.min(files.length - 1, state + prng.between(1, 3));
  }
  return Buffer.concat(pages);
}

test("a torn copy is a committed state or is rejected", async (t) => {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  const site = await Site.create(t);
  const contentOf = async (file: Buffer): Promise<string> => {
    const [path, scratchDir] = [join(site.root, "copy"), join(site.root, "scratch")];
    rmSync(scratchDir, { recursive: true, force: true });
    writeFileSync(path, file);
    return readFileSync(await boltCopyOf(path, scratchDir, () => {}), "latin1");
  };
  const files = await successiveFiles(site, prng);
  const states = new Set<string>();
  for (const file of files) states.add(await contentOf(file));
  assert.equal(states.size, commits);
  let rejections = 0;
  for (let i = 0; i < copies; i++) {
    const content = await contentOf(tornCopy(files, prng)).catch((error: unknown) => {
      assert.ok(error instanceof RestoreError, String(error));
      return null;
    });
    if (content === null) rejections++;
    else assert.ok(states.has(content), `copy ${i} holds a state that never existed`);
  }
  assert.ok(rejections > 0 && rejections < copies, `${rejections} of ${copies} copies were rejected`);
});
