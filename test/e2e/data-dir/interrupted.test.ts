/**
 * A migration, adoption, conversion or restore may be killed after any of its steps. The next start, of etcd-ts or of
 * etcd, must then serve all of the data or exit. It must never serve an empty or stale store.
 */
import assert from "node:assert/strict";
import { copyFileSync, existsSync, readdirSync, writeFileSync } from "node:fs";
import type { TestContext } from "node:test";
import { silentLogger } from "../../../src/platform/base/index.js";
import { test } from "../../../src/platform/base/test-tier.test-support.js";
import { BoltFile } from "../../../src/storage/bolt/index.js";
import { convertInPlace, locateDatabase, prepareDataDir, restoreMember } from "../../../src/server/index.js";
import { databaseBytes } from "../../../src/storage/snap/index.js";
import { etcdTest, temporaryDirOf } from "../../support/index.js";
import { crashStates } from "./crash-states.js";
import {
  asMember,
  etcdutl,
  ours,
  peerUrl,
  putKeys,
  readAndKill,
  Site,
  succeed,
  summaryOf,
  type Summary,
} from "./harness.js";

interface Scenario {
  readonly name: string;
  readonly hasWalDir: boolean;
  /** Prepares the site, and returns its data and the operation to interrupt. */
  readonly prepare: (site: Site) => Promise<{ summary: Summary; operation: () => Promise<unknown> }>;
  /** Flags with which the operator starts etcd-ts afterwards. */
  readonly flags?: readonly string[];
  /** Whether to also start etcd on the intermediate states. The old layout had no protection against that. */
  readonly withstandsEtcd?: boolean;
}

/** Does in this process what the server does to its directory at startup. */
async function prepareAsServer({ dataDir, walDir }: Site, forceNewCluster = false): Promise<void> {
  const cluster = { name: "default", initialCluster: `default=${peerUrl}`, initialClusterToken: "etcd-cluster" };
  const config = { ...cluster, dataDir, walDir, forceNewCluster, adoptEtcdDataDir: true, discardV2Data: false };
  (await prepareDataDir(config, silentLogger)).held.release();
}

const toEtcd = (site: Site): Promise<unknown> => convertInPlace({ from: site, format: "etcd", onProgress: () => {} });

function restore({ dataDir, walDir }: Site, path: string): Promise<bigint> {
  const member = { name: "default", initialCluster: `default=${peerUrl}`, advertisedUrls: peerUrl };
  return restoreMember(
    async (_, use) => {
      const file = BoltFile.open(path, databaseBytes(path));
      await use({ file, fileBytes: databaseBytes(path), token: "etcd-cluster" }).finally(() => file.close());
    },
    { ...member, dataDir, walDir, bumpRevision: 0 },
  );
}

const migration = (commit: string, hasWalDir: boolean): Scenario => ({
  name: `migration of a directory written by ${commit}`,
  hasWalDir,
  withstandsEtcd: false,
  prepare: (site) => {
    const summary = site.unpack(commit);
    writeFileSync(locateDatabase(site.paths).keyIndexFile, "a corrupt checkpoint, which a start ignores");
    return Promise.resolve({ summary, operation: () => prepareAsServer(site) });
  },
});

const scenarios: readonly Scenario[] = [
  migration("289535d", false),
  migration("e226809", true),
  {
    name: "conversion to etcd in place",
    hasWalDir: true,
    prepare: async (site) => ({ summary: await site.fill(ours), operation: () => toEtcd(site) }),
  },
  {
    name: "adoption of etcd's directory",
    hasWalDir: false,
    prepare: async (site) => {
      const summary = await site.fill(ours);
      await toEtcd(site);
      return { summary, operation: () => prepareAsServer(site) };
    },
  },
  {
    name: "--force-new-cluster on a snapshot placed over a member's database",
    hasWalDir: true,
    flags: ["--force-new-cluster"],
    prepare: async (site) => {
      const { path, summary } = await site.saveSnapshot();
      await site.read(ours);
      copyFileSync(path, site.paths.dbPath);
      return { summary, operation: () => prepareAsServer(site, true) };
    },
    // On a snapshot without a WAL, etcd bootstraps its own cluster, which we cannot prevent.
    withstandsEtcd: false,
  },
];

async function statesOf(t: TestContext, site: Site, operation: () => Promise<unknown>): Promise<(() => void)[]> {
  const store = temporaryDirOf(t);
  const states = await crashStates(site.root, store, operation);
  assert.ok(states.length >= 6, `only ${states.length} steps were seen`);
  t.diagnostic(`${states.length} states`);
  return states;
}

function assertNoLeftovers({ paths }: Site): void {
  const names = [paths.snapDir, paths.walDir].flatMap((directory) => readdirSync(directory));
  assert.deepEqual(
    names.filter((name) => /^\.staging|^[0-9a-f-]+\.(wal|snap)$/.test(name)),
    [],
  );
  assert.deepEqual([paths.switchMark, paths.legacyDbDir].filter(existsSync), []);
  assert.ok(existsSync(paths.walGuard));
}

for (const { name, hasWalDir, prepare, flags = [], withstandsEtcd = true } of scenarios) {
  test(`etcd-ts serves all data after a kill at any step: ${name}`, async (t) => {
    const site = await Site.create(t, { hasWalDir });
    const { summary, operation } = await prepare(site);
    for (const [step, restoreState] of (await statesOf(t, site, operation)).entries()) {
      restoreState();
      assert.deepEqual(await site.read(ours, ...flags), summary, `after step ${step}`);
      assertNoLeftovers(site);
    }
  });

  if (!withstandsEtcd) continue;
  etcdTest(
    `etcd exits or serves all data, and its writes survive, after a kill at any step: ${name}`,
    async (t, { etcd }) => {
      const site = await Site.create(t, { hasWalDir });
      const { summary, operation } = await prepare(site);
      const outcomes = new Set<boolean>();
      for (const [step, restoreState] of (await statesOf(t, site, operation)).entries()) {
        restoreState();
        const member = await site.tryStart([etcd]);
        outcomes.add(member === null);
        let expected = summary;
        if (member !== null) {
          assert.deepEqual(await summaryOf(member), summary, `etcd after step ${step}`);
          await putKeys(member, "by-etcd", 1);
          expected = await readAndKill(member);
        }
        assert.deepEqual(await site.read(ours), expected, `etcd-ts after step ${step}`);
      }
      assert.equal(outcomes.size, 2, "etcd starts on one side of the commit, and exits on the other");
    },
  );
}

/**
 * Returns the crash states of a restore in which `marker` exists. An interrupted restore can only be detected once it
 * has created something in the data directory.
 */
async function restoreStates(t: TestContext, site: Site, path: string, marker: string): Promise<(() => void)[]> {
  return (await statesOf(t, site, () => restore(site, path))).filter(
    (restoreState) => (restoreState(), existsSync(marker)),
  );
}

test("after a killed restore, etcd-ts serves all data, or exits and the restore can be repeated", async (t) => {
  const site = await Site.create(t, { hasWalDir: true });
  const { path, summary } = await site.saveSnapshot();
  let repeated = 0;
  for (const [step, restoreState] of (await restoreStates(t, site, path, site.dataDir)).entries()) {
    restoreState();
    const first = await site.tryStart(ours);
    if (first === null) {
      await succeed(etcdutl, "snapshot", "restore", path, ...site.flags, ...asMember);
      repeated++;
    }
    assert.deepEqual(await (first === null ? site.read(ours) : readAndKill(first)), summary, `after step ${step}`);
  }
  assert.ok(repeated > 0);
});

etcdTest("etcd does not bootstrap a cluster on the directory of a killed restore", async (t, { etcd }) => {
  const site = await Site.create(t);
  const { path } = await site.saveSnapshot();
  for (const restoreState of await restoreStates(t, site, path, site.paths.memberDir)) {
    restoreState();
    await site.startAndFail([etcd]);
  }
});
