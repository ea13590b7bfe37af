/**
 * Takes one member with a large database through everything whose cost depends on its size, and compares hashes along
 * the way. Time and memory must grow no faster than the data, compared with a run at an eighth of the size.
 *
 * LONG=1 runs it, with FULL_SIZE_GB gigabytes (default 30) or as many as the free disk space allows.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { statfsSync, statSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { GrpcClient } from "../../../src/client/index.js";
import { EtcdError } from "../../../src/proto/errors/index.js";
import { clusterRpc, kvRpc, maintenanceRpc, type Method, type RequestOpInit } from "../../../src/proto/index.js";
import {
  chooseSeed,
  failInCi,
  freePorts,
  Member,
  ourBinDir,
  ourCommand,
  Prng,
  readMetric,
  stableLeaderFlags,
  temporaryDirOf,
  skipUnlessLong,
} from "../../support/index.js";
import { StepMeter, type StepCost } from "./step-meter.js";

/** With its key and header, such a value fills one page. */
const valueBytes = 3900;
const pageBytes = 4096;
const putsPerTransaction = 128;
const updatesInFlightMax = 1000;
const smallShare = 1 / 8;
/** A restore needs the backup and two copies. The rest is for the writes during the steps, and for the WAL. */
const diskPerData = 3.4;
const diskReserveBytes = 1e9;
const stepMsMax = 4 * 3_600_000;
/**
 * Factors by which a step may exceed linear growth. Elapsed time gets the most, because only the smaller database may
 * fit in the page cache.
 */
const tolerances: StepCost = { seconds: 4, cpuSeconds: 2, memoryBytes: 1 };
/** Added to the smaller run's cost, so that steps that take almost no time are not compared by their noise. */
const noise: StepCost = { seconds: 0.5, cpuSeconds: 0.5, memoryBytes: 0 };

const run = promisify(execFile);
const tool = async (name: "etcdctl" | "etcdutl", ...args: string[]): Promise<string> =>
  (await run(join(ourBinDir, name), args)).stdout;

/** Spreads consecutive numbers over the key space, as the names of Kubernetes objects are. */
const keyOf = (n: number): Buffer =>
  Buffer.from(`/registry/pods/namespace-${n % 1000}/pod-${(Math.imul(n, 0x9e3779b1) >>> 0).toString(16)}`);

const urlOf = (port: number): string => `http://127.0.0.1:${port}`;
const dbPathIn = (dataDir: string): string => join(dataDir, "member", "snap", "db");
const dbPathOf = ({ options }: Member): string => dbPathIn(options.dataDir);

/** Evicts a file from the page cache. A step that only reads it then needs the disk at either size. */
const evict = (path: string): Promise<unknown> =>
  run("dd", [`of=${path}`, "oflag=nocache", "conv=notrunc,fdatasync", "count=0"]);

async function call<Request, Response>(
  { port }: Member,
  method: Method<Request, Response>,
  request: NoInfer<Request>,
): Promise<Response> {
  const client = new GrpcClient(urlOf(port), stepMsMax);
  return client.invoke(method, request).finally(() => client.close());
}

const revisionOf = async (member: Member): Promise<number> =>
  Number((await call(member, maintenanceRpc.Status, {})).header?.revision);

const hashOf = async (member: Member, revision: number): Promise<number> =>
  (await call(member, maintenanceRpc.HashKV, { revision })).hash;

/** Like `until`, but for as long as a step may take. Fails at once if one of `members` exits. */
async function waitFor(what: string, members: readonly Member[], isDone: () => Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + stepMsMax; !(await isDone()); await delay(100)) {
    for (const member of members) assert.ok(!member.hasExited, member.log.slice(-15).join("\n"));
    assert.ok(performance.now() < endMs, `timed out waiting until ${what}`);
  }
}

/** One run of all steps at one size. Each copy of the data is deleted as soon as it has been checked. */
class SizedRun {
  readonly meter: StepMeter;
  readonly #dir: string;
  readonly #keys: number;
  readonly #prng = new Prng(chooseSeed());
  readonly #pool = this.#prng.bytes(1 << 20);
  readonly #launched: Member[] = [];
  #member!: Member;
  #acknowledgedRevision = 0;

  constructor(dir: string, bytes: number) {
    this.meter = new StepMeter(`${(bytes / 1e9).toFixed(2)} GB`);
    this.#dir = dir;
    this.#keys = Math.round(bytes / pageBytes);
  }

  async run(): Promise<void> {
    try {
      this.#member = await this.#start("first");
      await this.meter.measure("load", () => this.#load());
      console.log(`${this.#keys} keys, in a file of ${statSync(dbPathOf(this.#member)).size} bytes`);
      const revision = this.#acknowledgedRevision;
      await evict(dbPathOf(this.#member));
      const hash = await this.meter.measure("hash", () => hashOf(this.#member, revision));
      await this.#killAndRestart();
      assert.equal(await this.#saveSnapshot(revision), hash, "the hash of the snapshot");
      await this.#defragment();
      assert.equal(await hashOf(this.#member, revision), hash, "the hash after the defragmentation");
      await this.#join();
      await this.#backUp();
      await this.#restore();
    } finally {
      for (const member of this.#launched) await member.kill();
      await rm(this.#dir, { recursive: true, force: true });
    }
  }

  /** Starts a member on the data directory `name`. It keeps its ports if it has run before. */
  async #start(name: string, flags: readonly string[] = [], ports?: readonly number[]): Promise<Member> {
    const dataDir = join(this.#dir, name);
    const previous = this.#launched.find(({ options }) => options.dataDir === dataDir)?.options;
    const [clientPort = 0, peerPort = 0] =
      previous === undefined ? (ports ?? (await freePorts(2))) : [previous.clientPort, previous.peerPort];
    const quota = `--quota-backend-bytes=${2 * this.#keys * pageBytes + 2 ** 31}`;
    const options = { command: ourCommand(), dataDir, clientPort, peerPort };
    const member = Member.launch({ ...options, flags: [quota, ...stableLeaderFlags, ...flags] });
    this.#launched.push(member);
    await member.waitForLog("ready to serve client requests", stepMsMax);
    await member.ready();
    return member;
  }

  #putOf(n: number): { key: Buffer; value: Buffer } {
    const at = this.#prng.below(this.#pool.length - valueBytes);
    return { key: keyOf(n), value: this.#pool.subarray(at, at + valueBytes) };
  }

  #acknowledge({ header }: { header?: { revision: number } | undefined }): void {
    this.#acknowledgedRevision = Math.max(this.#acknowledgedRevision, Number(header?.revision));
  }

  async #load(): Promise<void> {
    const client = new GrpcClient(urlOf(this.#member.port), stepMsMax);
    let next = 0;
    const write = async (): Promise<void> => {
      while (next < this.#keys) {
        const success = Array.from({ length: Math.min(putsPerTransaction, this.#keys - next) }, (): RequestOpInit => ({
          request: { case: "requestPut", value: this.#putOf(next++) },
        }));
        this.#acknowledge(await client.invoke(kvRpc.Txn, { success }));
      }
    };
    await Promise.all(Array.from({ length: 8 }, write)).finally(() => client.close());
  }

  /** Runs `step` while random keys are updated at a steady rate. Returns the errors of the updates. */
  async #withUpdates(perSecond: number, step: () => Promise<unknown>): Promise<string[]> {
    const client = new GrpcClient(urlOf(this.#member.port), stepMsMax);
    // Connects first, because concurrent calls would each open a connection.
    await client.invoke(maintenanceRpc.Status, {});
    const inFlight = new Set<Promise<unknown>>();
    const errors: string[] = [];
    const startMs = performance.now();
    let sent = 0;
    const timer = setInterval(() => {
      for (const due = ((performance.now() - startMs) / 1000) * perSecond; sent < due; sent++) {
        if (inFlight.size >= updatesInFlightMax) return;
        const update: Promise<unknown> = client
          .invoke(kvRpc.Put, this.#putOf(this.#prng.below(this.#keys)))
          .then((response) => this.#acknowledge(response))
          .catch((error: Error) => errors.push(error.message))
          .finally(() => inFlight.delete(update));
        inFlight.add(update);
      }
    }, 20);
    try {
      await step();
    } finally {
      clearInterval(timer);
      await Promise.all(inFlight);
      client.close();
    }
    return errors;
  }

  /** Measures a step during which clients write, and must not notice it. */
  async #measureWithUpdates(name: string, perSecond: number, step: () => Promise<unknown>): Promise<void> {
    const errors = await this.#withUpdates(perSecond, () => this.meter.measure(name, step));
    assert.deepEqual([...new Set(errors)], [], `${errors.length} updates failed during the ${name}`);
  }

  async #killAndRestart(): Promise<void> {
    const goal = this.#acknowledgedRevision + 1000;
    await this.#withUpdates(1000, async () => {
      await waitFor("updates are acknowledged", [this.#member], async () => this.#acknowledgedRevision >= goal);
      await this.#member.kill();
    });
    await evict(dbPathOf(this.#member));
    this.#member = await this.meter.measure("cold restart after kill -9", () => this.#start("first"));
    const everything = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), countOnly: true };
    const { count, header } = await call(this.#member, kvRpc.Range, everything);
    assert.equal(count, this.#keys);
    assert.ok(Number(header?.revision) >= this.#acknowledgedRevision, "acknowledged updates are lost");
  }

  /** Returns the snapshot's hash at `revision`. */
  async #saveSnapshot(revision: number): Promise<number> {
    const path = join(this.#dir, "snapshot.db");
    const endpoint = `--endpoints=${urlOf(this.#member.port)}`;
    await this.#measureWithUpdates("snapshot save", 100, () => tool("etcdctl", endpoint, "snapshot", "save", path));
    const output = await this.meter.measure("hash of the snapshot", () =>
      tool("etcdutl", "hashkv", path, `--rev=${revision}`, "--write-out=json"),
    );
    await rm(path);
    return (JSON.parse(output) as { hash: number }).hash;
  }

  async #defragment(): Promise<void> {
    const { ino } = statSync(dbPathOf(this.#member));
    await this.#measureWithUpdates("defragmentation", 100, () => call(this.#member, maintenanceRpc.Defragment, {}));
    assert.notEqual(statSync(dbPathOf(this.#member)).ino, ino, "the file was not replaced");
  }

  /** Adds a learner and promotes it, which succeeds only once it has caught up. Then removes it again. */
  async #join(): Promise<void> {
    const first = this.#member;
    const ports = await freePorts(2);
    const peerUrl = urlOf(ports[1]!);
    const cluster = `--initial-cluster=default=${urlOf(first.options.peerPort)},second=${peerUrl}`;
    const added = await call(first, clusterRpc.MemberAdd, { peerURLs: [peerUrl], isLearner: true });
    const id = { ID: added.member!.ID };
    /** A membership change is rejected until the members have been connected for a few seconds. */
    const isAccepted = (change: Promise<unknown>): Promise<boolean> =>
      change.then(
        () => true,
        (error: unknown) => (error instanceof EtcdError ? false : Promise.reject(error as Error)),
      );
    await this.#measureWithUpdates("join of a second member", 1000, async () => {
      const joining = await this.#start(
        "second",
        ["--name=second", cluster, "--initial-cluster-state=existing"],
        ports,
      );
      await waitFor("it is promoted", [first, joining], () => isAccepted(call(first, clusterRpc.MemberPromote, id)));
    });
    const second = this.#launched.at(-1)!;
    assert.equal(await readMetric(first.port, "etcd_network_snapshot_send_success\\{.*\\}"), 1, "snapshots sent");
    const revision = this.#acknowledgedRevision;
    await waitFor("it has every update", [first, second], async () => (await revisionOf(second)) >= revision);
    const hashes = await Promise.all([first, second].map((member) => hashOf(member, revision)));
    assert.equal(hashes[1], hashes[0], "the hash of the second member");
    await waitFor("it is removed", [first], () => isAccepted(call(first, clusterRpc.MemberRemove, id)));
    await second.kill();
    await rm(second.options.dataDir, { recursive: true });
  }

  async #backUp(): Promise<void> {
    await this.meter.measure("shutdown", () => this.#member.stop());
    assert.ok(this.#member.log.some((line) => line.includes("closed etcd server")));
    const flags = [`--backup-to=${join(this.#dir, "backup")}`];
    const member = (this.#member = await this.meter.measure("restart", () => this.#start("first", flags)));
    await this.#measureWithUpdates("first backup", 100, () =>
      member.waitForLog("the backup has a snapshot", stepMsMax),
    );
    const endSeconds = Date.now() / 1000;
    const restorableSeconds = (): Promise<number> =>
      readMetric(member.port, "etcd_backup_restorable_timestamp_seconds");
    await waitFor("the updates are stored", [member], async () => (await restorableSeconds()) > endSeconds);
  }

  async #restore(): Promise<void> {
    const revision = this.#acknowledgedRevision;
    const hash = await hashOf(this.#member, revision);
    await this.#member.kill();
    await rm(this.#member.options.dataDir, { recursive: true });
    const [backup, dataDir] = [join(this.#dir, "backup"), join(this.#dir, "restored")];
    await this.meter.measure("restore", () => tool("etcdutl", "snapshot", "restore", backup, `--data-dir=${dataDir}`));
    await rm(backup, { recursive: true });
    await evict(dbPathIn(dataDir));
    const restored = await this.meter.measure("first start after the restore", () => this.#start("restored"));
    assert.equal(await revisionOf(restored), revision);
    assert.equal(await hashOf(restored, revision), hash, "the hash of the restored member");
  }
}

const long = { skip: skipUnlessLong };

test("a large database survives every operation, at a cost that grows no faster than its size", long, async (t) => {
  const dir = temporaryDirOf(t);
  const { bavail, bsize } = statfsSync(dir);
  const wantedBytes = Number(process.env["FULL_SIZE_GB"] ?? 30) * 1e9;
  const bytes = Math.min(wantedBytes, (bavail * bsize - diskReserveBytes) / diskPerData);
  assert.ok(bytes > 0, `${dir} has no free space`);
  if (bytes < wantedBytes) {
    const shortage = `the free space in ${dir} allows only ${(bytes / 1e9).toFixed(1)} GB`;
    failInCi(shortage);
    console.log(shortage);
  }
  const small = new SizedRun(join(dir, "small"), bytes * smallShare);
  const full = new SizedRun(join(dir, "full"), bytes);
  await small.run();
  await full.run();
  const excesses = [...full.meter.costs].flatMap(([step, cost]) =>
    (["seconds", "cpuSeconds", "memoryBytes"] as const).flatMap((kind) => {
      const linear = (small.meter.costs.get(step)![kind] + noise[kind]) / smallShare;
      const factor = cost[kind] / linear;
      return factor > tolerances[kind] ? [`${step}: ${kind} is ${factor.toFixed(1)} times that of linear growth`] : [];
    }),
  );
  assert.deepEqual(excesses, []);
});
