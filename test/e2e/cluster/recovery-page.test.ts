/** Runs the commands of docs/recovery.md, exactly as they are written, on three hosts. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { test, type TestContext } from "node:test";
import { encodeInternalRaftRequest } from "../../../src/proto/index.js";
import { ourCommand, temporaryDir } from "../../support/index.js";
import { etcdctl, Site } from "../data-dir/harness.js";
import { commitEntries } from "../stored-entries.js";
import { assertShownOutput } from "../tools/shown-output.js";
import { addLearner, memberVariables, promoteLearner, startLearner } from "./membership-commands.js";
import { blocksOf, hosts, Operator, type Host } from "./operator.js";
import { configureOn, shellOn, startService, withoutTls } from "./service.js";

const section = (heading: string): Promise<readonly string[]> => blocksOf("recovery.md", "sh", heading);
const [preserve = ""] = await section("Prepare");
const [check = "", force = ""] = await section("Continue from one member");
const [status = "", fromDatabase = ""] = await section("Start from a database file");
const [variables = ""] = (await section("Restore a cluster")).map(withoutTls);
const [restoreOnHost = ""] = await section("Restore from a snapshot");
/** Restores a host that is the only one. */
const restore = `${variables.replace(/^echo.*\n/m, "")}${restoreOnHost}`;
/** It runs in a new shell, so it repeats the list of members. */
const startRestored = [restore.split("\n")[0], ...(await section("Start the restored members"))].join("\n");
const [salvage = ""] = await section("An entry cannot be applied");
const [skipCorrupt = ""] = await section("Salvage a corrupt database");
const [verify = ""] = await section("Verify");
const skip = process.platform !== "linux" && "needs several loopback addresses";

const variablesFor = (host: Host): string => `${shellOn(host)}\n${preserve.split("\n")[0]!}`;
/** Adapts commands to a cluster that has only n1. */
const alone = (commands: string): string => commands.replace(/,n2=.*/, "");

class Runbook {
  readonly operator: Operator;

  private constructor(root: string) {
    this.operator = new Operator(root, dirname(etcdctl));
  }

  static async open(t: TestContext): Promise<Runbook> {
    const dir = await temporaryDir();
    const runbook = new Runbook(dir.path);
    t.after(() => runbook.operator.killMembers().then(dir.remove));
    for (const host of hosts) await runbook.operator.runCommands(host, configureOn(host));
    return runbook;
  }

  runCommands(host: Host, ...commands: readonly string[]): Promise<string> {
    return this.operator.runCommands(host, variablesFor(host), ...commands);
  }

  serve(host: Host, commands: string): Promise<void> {
    return this.operator.serve(host, ourCommand().join(" "), variablesFor(host), commands);
  }

  /** Stops all members gracefully, so that each database has every write. */
  async stop(): Promise<void> {
    for (const member of this.operator.serving.values()) await member.stop();
    await this.runCommands(1, preserve);
  }

  async grow(): Promise<void> {
    for (const host of [2, 3] as const) {
      const throughRecovered = memberVariables(host, [1]);
      await this.operator.runWithRetry(host, throughRecovered, addLearner);
      await this.serve(host, startLearner);
      await this.runCommands(host, throughRecovered, promoteLearner);
    }
  }

  async assertRecovered(keys: readonly string[]): Promise<void> {
    const healthy = `until etcdctl endpoint health --cluster >&2; do sleep 0.1; done`;
    const table = await this.runCommands(1, healthy, verify);
    await assertShownOutput(["recovery.md", "Verify"], table);
    const hashes = Array.from(table.matchAll(/^│ http\S+ +│ +(\d+) │/gm), ([, hash]) => hash);
    assert.deepEqual([hashes.length, new Set(hashes).size], [3, 1], table);
    assert.deepEqual(
      (await this.runCommands(3, "etcdctl get --prefix '' --keys-only")).split("\n").filter(Boolean),
      keys,
    );
  }
}

test("every command block of the page is run here or in backup.test.ts", async () => {
  assert.equal((await blocksOf("recovery.md", "sh")).length, 14);
});

test("a cluster recovers from one member, from a database file, and from a snapshot", { skip }, async (t) => {
  const runbook = await Runbook.open(t);
  await Promise.all(hosts.map((host) => runbook.serve(host, startService)));
  await runbook.runCommands(1, "etcdctl put a 1", "etcdctl snapshot save /var/lib/saved", "etcdctl put b 2");
  await runbook.runCommands(1, "etcdctl compact 2 --physical");

  await runbook.stop();
  await assertShownOutput(["recovery.md", "Continue from one member"], await runbook.runCommands(1, check));
  await runbook.serve(1, force);
  await runbook.grow();
  await runbook.assertRecovered(["a", "b"]);

  await runbook.runCommands(1, "etcdctl put c 3");
  await runbook.stop();
  await assertShownOutput(["recovery.md", "Start from a database file"], await runbook.runCommands(1, status));
  await runbook.serve(1, fromDatabase);
  await runbook.grow();
  await runbook.assertRecovered(["a", "b", "c"]);

  await runbook.stop();
  const saved = await runbook.runCommands(1, "gzip -c /var/lib/saved | base64");
  const printed = await runbook.runCommands(1, variables);
  for (const host of hosts)
    await runbook.runCommands(host, `echo '${saved}' | base64 -d > /var/lib/snapshot.db`, printed, restoreOnHost);
  await Promise.all(hosts.map((host) => runbook.serve(host, startRestored)));
  await runbook.assertRecovered(["a"]);
});

test("a cluster that an entry has stopped recovers every write before that entry", { skip }, async (t) => {
  const runbook = await Runbook.open(t);
  const { serving } = runbook.operator;
  await Promise.all(hosts.map((host) => runbook.serve(host, `export ETCD_BACKEND_BATCH_INTERVAL=1h\n${startService}`)));
  await runbook.runCommands(1, "etcdctl put a 1", "etcdctl put b 2");
  for (const host of hosts) await runbook.runCommands(host, "etcdctl get b");
  await runbook.operator.killMembers();

  // No valid request fails, so the entry is a put without a request ID.
  const put = (key: string, header?: { ID: bigint }): Uint8Array =>
    encodeInternalRaftRequest({ put: { key: Buffer.from(key) }, ...(header && { header }) });
  const entries = [put("c", { ID: 1n }), put("failed"), put("later", { ID: 2n })];
  let index = 0;
  for (const host of hosts) {
    const dataDir = (await runbook.runCommands(host, "echo $ETCD_DATA_DIR")).trim();
    index = (await commitEntries(dataDir, entries)) + 1;
    await assert.rejects(runbook.serve(host, startService));
    await assertShownOutput(["recovery.md", "An entry cannot be applied"], serving.get(host)!.log.at(-1)!);
    assert.match(serving.get(host)!.log.at(-1)!, new RegExp(`"apply failed".*"entry ${index} \\(Put\\): `));
  }

  await runbook.runCommands(3, preserve);
  const salvageBefore = (failed: number): Promise<string> =>
    runbook.runCommands(3, `${salvage.trim().replace("1234", String(failed))} 2>&1`);
  await assert.rejects(salvageBefore(index + 1), { stdout: new RegExp(`entry ${index} \\(Put\\)`) });
  await assert.rejects(salvageBefore(index + 2), { stdout: /the WAL ends with entry/ });
  const salvaged = await salvageBefore(index);
  await assertShownOutput(["recovery.md", "An entry cannot be applied"], salvaged, 1);
  assert.match(salvaged, new RegExp(`lacks.*"first-index": ?${index}, ?"last-index": ?${index + 1}`));
  await assert.rejects(salvageBefore(index), { stdout: /already exists/ });
  const saved = await runbook.runCommands(3, "gzip -c /var/lib/snapshot.db | base64");
  const printed = await runbook.runCommands(1, variables);
  for (const host of hosts)
    await runbook.runCommands(
      host,
      `echo '${saved}' | base64 -d | gunzip > /var/lib/snapshot.db`,
      printed,
      restoreOnHost,
    );
  await Promise.all(hosts.map((host) => runbook.serve(host, startRestored)));
  await runbook.assertRecovered(["a", "b", "c"]);
});

test(
  "the last member is salvaged, with the writes in its WAL, although an old value is corrupt",
  { skip },
  async (t) => {
    const runbook = await Runbook.open(t);
    await runbook.serve(1, alone(configureOn(1)) + startService);
    await runbook.runCommands(1, "etcdctl put a first", "etcdctl put a second", "etcdctl put a third");
    await runbook.stop();
    const dataDir = (await runbook.runCommands(1, "echo $ETCD_DATA_DIR")).trim();
    await commitEntries(dataDir, [encodeInternalRaftRequest({ header: { ID: 1n }, put: { key: Buffer.from("b") } })]);
    await runbook.runCommands(1, "LC_ALL=C sed -i s/second/secone/g $ETCD_DATA_DIR/member/snap/db");
    await assert.rejects(runbook.serve(1, force));
    assert.match(runbook.operator.serving.get(1)!.log.at(-1)!, /salvage --skip-corrupt/);

    const salvaged = await runbook.runCommands(1, `${skipCorrupt.trim()} 2>&1`);
    await assertShownOutput(["recovery.md", "Salvage a corrupt database"], salvaged);
    const fromFile = "etcdutl snapshot salvage /var/lib/other.db --database-file $ETCD_DATA_DIR/member/snap/db";
    assert.match(await runbook.runCommands(1, `${fromFile} --skip-corrupt 2>&1`), /"revision":4,"losses":1/);
    // Without a bump, which would hide whether the snapshot itself is marked as compacted.
    await runbook.runCommands(1, alone(restore.replace(/--bump-revision.*/, "")));
    await runbook.serve(1, alone(startRestored));
    const keys = await runbook.runCommands(1, "etcdctl put a fourth", "etcdctl get --prefix '' -w json");
    assert.match(keys, /"create_revision":2,"mod_revision":6,"version":4.*"mod_revision":5.*"count":2/);
    await assert.rejects(runbook.runCommands(1, "etcdctl get a --rev 3 2>&1"), { stdout: /has been compacted/ });
  },
);

test("a member that does not find the restored data creates no empty cluster", { skip }, async (t) => {
  const runbook = await Runbook.open(t);
  await assert.rejects(runbook.serve(1, alone(startRestored)));
  assert.match(runbook.operator.serving.get(1)!.log.at(-1)!, /"level":"fatal"/);
});

test("the surviving database of a directory in the old layout starts a cluster", { skip }, async (t) => {
  const runbook = await Runbook.open(t);
  const site = await Site.create(t);
  site.unpack("289535d");
  const copy = `cp ${site.dataDir}/member/db/data.mdb /var/lib/snapshot.db`;
  await runbook.runCommands(1, copy, `${alone(restore).trim()} --skip-hash-check`);
  await runbook.serve(1, alone(startRestored));
  assert.equal(await runbook.runCommands(1, "etcdctl get k1 --print-value-only"), "v5\n");
});
