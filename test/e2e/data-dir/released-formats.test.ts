/**
 * Opens what each release of etcd-ts has stored. Each fixture is the data directory of a member that was killed with
 * entries that only its WAL held. save-fixtures.ts adds one.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { packageRoot, previousRelease } from "../../support/index.js";
import { asMember, etcdutl, ours, putKeys, readAndKill, Site, succeed, summaryOf, type Summary } from "./harness.js";

const fixtures = join(packageRoot, "test", "fixtures");

for (const commit of ["289535d", "e226809", "0f21df14", "33da3377", "5cfd5772", previousRelease]) {
  test(`a data directory of ${commit} opens, accepts writes and opens again`, async (t) => {
    const site = await Site.create(t);
    const expected = site.unpack(commit);
    const member = await site.start(ours);
    assert.deepEqual(await summaryOf(member), expected);
    await putKeys(member, "new", 3);
    const written = await readAndKill(member);
    assert.deepEqual(await site.read(ours), written);
  });
}

// backup-format.test.ts covers e226809, the first release with backups.
for (const commit of ["0f21df14", "33da3377", "5cfd5772", previousRelease]) {
  test(`a backup of ${commit} is verified and restored`, async (t) => {
    const site = await Site.create(t);
    const backup = join(fixtures, `backup-${commit}`);
    const { revision, keys, hash } = JSON.parse(
      readFileSync(join(fixtures, `data-dir-${commit}`, "backed-up.json"), "utf8"),
    ) as Summary;
    await succeed(etcdutl, "snapshot", "verify", backup);
    await succeed(etcdutl, "snapshot", "restore", backup, ...site.flags, ...asMember);
    const restored = await site.read(ours);
    assert.deepEqual([restored.revision, restored.keys, restored.hash], [revision, keys, hash]);
  });
}
