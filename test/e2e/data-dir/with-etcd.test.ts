/** Tests etcd 3.4 to 3.7 and etcd-ts on each other's data directories. */
import assert from "node:assert/strict";
import { copyFileSync, existsSync, readdirSync, readFileSync, renameSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import {
  callAt,
  etcd34Version,
  etcdRelease,
  etcdVersion,
  etcdVersions,
  previousEtcdVersion,
  until,
  type EtcdBinaries,
  type Member,
} from "../../support/index.js";
import {
  asMember,
  etcdctl,
  etcdutl,
  filesOf,
  laggingDatabase,
  ours,
  putKeys,
  readAndKill,
  etcdutlError,
  Site,
  succeed,
  summaryOf,
} from "./harness.js";

function testWith(
  version: string,
  name: string,
  body: (t: TestContext, programs: EtcdBinaries) => Promise<void>,
): void {
  test(`etcd ${version}: ${name}`, async (t) => {
    const release = await etcdRelease(version);
    return release.kind === "ready" ? body(t, release.binaries) : t.skip(release.reason);
  });
}

const clusterVersionIs = ({ port }: Member, version: string): Promise<void> =>
  until(
    async () => (await (await fetch(`http://127.0.0.1:${port}/version`)).text()).includes(`"etcdcluster":"${version}`),
    version,
  );

for (const version of etcdVersions) {
  for (const hasWalDir of [false, true]) {
    const where = hasWalDir ? " with --wal-dir" : "";
    testWith(
      version,
      `exits on a directory that etcd-ts ran in, restored or converted${where}`,
      async (t, { etcd }) => {
        const site = await Site.create(t, { hasWalDir });
        const assertUntouched = async (): Promise<void> => {
          const before = filesOf(site);
          await site.startAndFail([etcd]);
          await site.startAndFail([etcd], "--force-new-cluster");
          assert.deepEqual(filesOf(site), before);
        };
        const { path } = await site.saveSnapshot();
        await succeed(etcdutl, "snapshot", "restore", path, ...site.flags, ...asMember);
        await assertUntouched();
        const summary = await site.fill(ours);
        await assertUntouched();
        for (const format of ["etcd", "etcd-ts"]) await succeed(etcdutl, "convert", "--to", format, ...site.flags);
        await assertUntouched();
        assert.deepEqual(await site.read(ours), summary);
      },
    );
  }

  testWith(version, "does not delete our WAL when it finds no database", async (t, { etcd }) => {
    const site = await Site.create(t, { hasWalDir: true });
    const summary = await site.fill(ours);
    await site.startAndFail([etcd], `--data-dir=${join(site.root, "mistyped")}`);
    assert.deepEqual(await site.read(ours), summary);
  });

  testWith(
    version,
    "etcd-ts starts on what its snapshot restore wrote, with the same member ID",
    async (t, programs) => {
      const site = await Site.create(t, { hasWalDir: true });
      const source = await site.start([programs.etcd]);
      await putKeys(source, "k", 5);
      const own = join(site.root, "own.db");
      await succeed(programs.etcdctl, `--endpoints=127.0.0.1:${source.port}`, "snapshot", "save", own);
      const summary = await readAndKill(source);
      site.wipe();
      // Restore jobs often run an older tool on a newer snapshot.
      const newer = await site.saveSnapshot();
      for (const [path, expected] of [
        [own, summary],
        [newer.path, newer.summary],
      ] as const) {
        site.wipe();
        await succeed(programs.etcdutl, "snapshot", "restore", path, ...site.flags, ...asMember);
        const member = await site.start(ours);
        assert.deepEqual(await summaryOf(member), expected);
        await putKeys(member, "later", 1);
        const { members } = await callAt(member.port, "Cluster/MemberList", {});
        assert.equal((members as readonly unknown[]).length, 1);
        const later = await readAndKill(member);
        assert.deepEqual(await site.read(ours), later);
      }
    },
  );
}

for (const version of etcdVersions.filter((each) => each !== etcd34Version)) {
  testWith(version, "etcd-ts adopts its directory, and it cannot start on the originals", async (t, { etcd }) => {
    const site = await Site.create(t, { hasWalDir: version === previousEtcdVersion });
    const summary = await site.fill([etcd]);
    const original = readFileSync(site.paths.dbPath);
    const member = await site.start(ours);
    const line = JSON.parse(await member.waitForLog("adopted the data directory")) as Record<string, unknown>;
    assert.match(String(line["rollback"]), /etcdutl convert --to etcd --data-dir /);
    const [keptSnap = "", keptWal = ""] = line["original-files"] as string[];
    assert.deepEqual(readFileSync(join(keptSnap, "db")), original);
    assert.ok(readdirSync(keptWal).some((name) => name.endsWith(".wal")));
    assert.deepEqual(await readAndKill(member), summary);
    await site.startAndFail([etcd]);
    assert.deepEqual(await site.read(ours), summary);
  });
}

testWith(
  etcd34Version,
  "a directory that it ran in is rejected with the remedy, and still works",
  async (t, { etcd }) => {
    const site = await Site.create(t);
    const summary = await site.fill([etcd]);
    assert.match(await site.startAndFail(ours), /upgrade the member to etcd 3\.5 first/);
    assert.deepEqual(await site.read([etcd]), summary);
  },
);

testWith(previousEtcdVersion, "starts again after a downgrade and a conversion in place", async (t, { etcd }) => {
  const site = await Site.create(t);
  await site.fill([etcd]);
  const member = await site.start(ours);
  await clusterVersionIs(member, "3.7");
  await putKeys(member, "by-etcd-ts", 3);
  await succeed(etcdctl, `--endpoints=127.0.0.1:${member.port}`, "downgrade", "enable", "3.6");
  await clusterVersionIs(member, "3.6");
  const summary = await summaryOf(member);
  await member.stopCleanly();
  await succeed(etcdutl, "convert", "--to", "etcd", ...site.flags);
  assert.deepEqual(await site.read([etcd]), summary);
});

testWith(
  etcdVersion,
  "a directory in the old layout that it has overwritten is recovered as the error says",
  async (t, { etcd }) => {
    const site = await Site.create(t);
    const summary = site.unpack("e226809");
    assert.equal((await site.read([etcd])).keys, "0");
    const log = await site.startAndFail(ours);
    const [, command = ""] = /\\"etcdutl (snapshot restore \S+ --skip-hash-check) --data-dir NEW/.exec(log) ?? [];
    const misleading = [
      ["convert", ...site.flags, "--output-dir", join(site.root, "converted")],
      ["convert", ...site.flags],
      ["snapshot", "restore", site.paths.dbPath, "--skip-hash-check", "--data-dir", join(site.root, "restored")],
      ["check", ...site.flags],
    ];
    for (const args of misleading) assert.match(await etcdutlError(...args), /The data survives in /);
    await succeed(etcdutl, ...command.split(" "), "--data-dir", join(site.root, "new"), ...asMember);
    site.wipe();
    renameSync(join(site.root, "new"), site.dataDir);
    // One write was only in the WAL that etcd deleted.
    assert.equal(Number((await site.read(ours)).keys), Number(summary.keys) - 1);
  },
);

testWith(
  etcdVersion,
  "the empty database of its failed start does not block a directory in the old layout",
  async (t, { etcd }) => {
    const site = await Site.create(t);
    const summary = site.unpack("e226809");
    await site.startAndFail([etcd], "--initial-cluster-state=existing");
    assert.ok(existsSync(site.paths.dbPath));
    assert.deepEqual(await site.read(ours), summary);
  },
);

testWith(etcdVersion, "a copy of its database starts a new cluster with --force-new-cluster", async (t, { etcd }) => {
  const site = await Site.create(t);
  const member = await site.start([etcd]);
  await putKeys(member, "k", 3);
  const summary = await summaryOf(member);
  await member.stop();
  const copy = join(site.root, "copy");
  copyFileSync(site.paths.dbPath, copy);
  site.place(copy);
  assert.deepEqual(await site.read(ours, "--force-new-cluster"), summary);
});

for (const formats of [["etcd"], ["etcd", "etcd-ts", "etcd"]]) {
  const name = `runs on a member that was killed before its first database commit, converted to ${formats.join(", ")}`;
  testWith(etcdVersion, name, async (t, { etcd }) => {
    const site = await Site.create(t);
    const first = await site.start(ours, ...laggingDatabase);
    await putKeys(first, "logged", 5);
    const summary = await readAndKill(first);
    for (const format of formats) {
      const { stderr } = await succeed(etcdutl, "convert", "--to", format, ...site.flags);
      assert.match(stderr, /"consistent-index":0,/);
    }
    const member = await site.start([etcd]);
    assert.deepEqual(await summaryOf(member), summary);
    await putKeys(member, "later", 1);
    const later = await readAndKill(member);
    assert.deepEqual(await site.read([etcd]), later);
    assert.deepEqual(await site.read(ours), later);
  });
}
