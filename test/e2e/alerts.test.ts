/**
 * Checks that alerts fire on deliberately broken clusters. A minimal Prometheus (alerts/main.go) scrapes the members
 * and evaluates the rules. The rules are those in scripts/monitoring/, or those of another file, such as the one that
 * etcd publishes:
 *
 *   ALERTS=FILE npm test -- test/e2e/alerts.test.ts
 */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { parse } from "yaml";
import { encodePutRequest } from "../../src/proto/index.js";
import {
  alertsProgram,
  base64,
  callAt,
  Cluster,
  debianPrograms,
  FaultyNetwork,
  GrpcClient,
  hasStrace,
  ourCommand,
  packageRoot,
  until,
  type ClusterMember,
  type JsonObject,
} from "../support/index.js";
import { underStrace } from "./cluster/faults.js";

const ours = ourCommand();
const rulesFile = process.env["ALERTS"] ?? join(packageRoot, "scripts", "monitoring", "alerts.yml");

/** Alerts in our rules file whose conditions this test does not create. */
const notTriggered = new Set([
  "EtcdMembersMissing",
  "EtcdClusterMissing",
  "EtcdMaintenanceBlocked",
  "EtcdPrefixGrowing",
  "EtcdPrefixContained",
  "EtcdKeyIndexNearlyFull",
  "EtcdKeyIndexFull",
  "EtcdAlarm",
  "EtcdMemberWithdrawn",
  "EtcdStorageDegraded",
  "EtcdPeerLinkBroken",
  "EtcdMembersDiverged",
  "EtcdApplyBehind",
  "EtcdMemberBehind",
  "EtcdFewDescriptorsLeft",
  "EtcdBackupLate",
  "EtcdBackupGap",
  "EtcdBackupConflict",
  "EtcdCertificateExpires",
]);

/** Alerts that must fire, each with its severity, because one alert name may be defined with two severities. */
const expected = (parse(readFileSync(rulesFile, "utf8")) as Rules).groups
  .flatMap(({ rules }) => rules)
  .filter(({ alert }) => !notTriggered.has(alert))
  .map(({ alert, labels }) => `${alert} ${labels.severity}`);

interface Rules {
  readonly groups: readonly {
    readonly rules: readonly { readonly alert: string; readonly labels: { readonly severity: string } }[];
  }[];
}

/**
 * Minute at which the cluster loses quorum, by Prometheus' clock. `minutesMax`, the deadline for all alerts to fire,
 * uses the same clock.
 */
const quorumLostMinute = 10;
const minutesMax = 120;

const quotaBytes = 300_000_000;

class Prometheus {
  readonly #fired = new Set<string>();
  #minute = 0;

  constructor(program: string, targets: readonly string[], onEnd: (end: () => void) => void) {
    const child = spawn(program, [rulesFile, ...targets], { stdio: ["ignore", "pipe", "inherit"] });
    onEnd(() => child.kill());
    createInterface({ input: child.stdout }).on("line", (line) => {
      const [what, ...rest] = line.split(" ");
      if (what === "minute") this.#minute = Number(rest[0]);
      else this.#fired.add(rest.join(" "));
    });
    child.once("close", () => (this.#minute = Infinity));
  }

  get missing(): readonly string[] {
    return expected.filter((alert) => !this.#fired.has(alert));
  }

  get isDone(): boolean {
    return this.missing.length === 0 || this.#minute >= minutesMax;
  }

  hasReached(minute: number): boolean {
    return this.isDone || this.#minute >= minute;
  }
}

/** Sends puts from `callers` concurrent loops until the cluster stops, ignoring errors. */
function load(cluster: Cluster, port: number, callers: number, headers: Readonly<Record<string, string>>): void {
  const client = new GrpcClient(port);
  let isOver = false;
  cluster.onStop(() => {
    isOver = true;
    client.close();
  });
  const put = encodePutRequest({ key: Buffer.from("load"), value: Buffer.from("x") });
  const call = async (): Promise<void> => {
    while (!isOver) await client.unary("/etcdserverpb.KV/Put", put, headers).catch(() => delay(100));
  };
  for (let i = 0; i < callers; i++) void call();
}

/** Repeatedly transfers leadership between the members, which have a slow network, and then kills two of the three. */
async function loseQuorum(cluster: Cluster, prometheus: Prometheus): Promise<void> {
  const [first, ...others] = cluster.members as [ClusterMember, ...ClusterMember[]];
  const shortTimeout = { "grpc-timeout": "300m" };
  load(cluster, first.clientPort, 10, shortTimeout);
  const ids = await Promise.all(cluster.members.map((member) => member.id()));
  while (!prometheus.hasReached(quorumLostMinute)) {
    const { leader } = await first.callWithRetry("Maintenance/Status");
    const at = ids.indexOf(String(leader));
    const targetID = ids[(at + 1) % 3]!;
    const port = cluster.members[at]?.clientPort;
    // The member may have lost leadership since the Status call.
    if (port !== undefined) await callAt(port, "Maintenance/MoveLeader", { targetID }, shortTimeout).catch(() => {});
    await delay(500);
  }
  await Promise.all(others.map(({ member }) => member!.kill()));
  load(cluster, first.clientPort, 130, shortTimeout);
}

/** Fills the database almost to its quota, frees most of it, and restarts the member with slow fsyncs. */
async function fillSlowDisk(cluster: Cluster): Promise<void> {
  const [member] = cluster.members as [ClusterMember];
  const client = new GrpcClient(member.clientPort);
  const key = (i: number): string => `large/${1000 + i}`;
  const value = Buffer.alloc(1_400_000, "x");
  // The reported size lags behind the writes, so filling by it could exceed the quota.
  const count = Math.ceil((0.955 * quotaBytes) / value.length);
  for (let i = 0; i < count; i++) {
    const put = encodePutRequest({ key: Buffer.from(key(i)), value });
    assert.equal((await client.unary("/etcdserverpb.KV/Put", put)).status, 0);
  }
  client.close();
  const range_end = base64(key(Math.floor(0.6 * count)));
  const { header } = await member.call("KV/DeleteRange", { key: base64(key(0)), range_end });
  await member.call("KV/Compact", { revision: (header as JsonObject)["revision"]!, physical: true });
  await member.member!.stop();
  await member.launch(underStrace(ours, "-e", "inject=fdatasync:delay_enter=1200000"), "").ready();
  // Without accepted writes, the member would have no slow syncs to report.
  await member.call("KV/Put", { key: base64("load") });
  load(cluster, member.clientPort, 1, {});
}

test("alerts fire on deliberately broken clusters", async (t) => {
  if (!hasStrace) return t.skip("strace is missing");
  const program = await alertsProgram();
  if (program === null) return t.skip("Go is missing");
  const network = new FaultyNetwork();
  network.delayMs = 100;
  const three = await Cluster.start([ours, ours, ours], ["--metrics=extensive"], { network });
  t.after(() => three.stop());
  const one = await Cluster.start([ours], [`--quota-backend-bytes=${quotaBytes}`]);
  t.after(() => one.stop());
  const targetsOf = ({ members }: Cluster, job: string): readonly string[] =>
    members.map(({ name, clientPort }) => `${job}/${name}=127.0.0.1:${clientPort}`);
  const targets = [...targetsOf(three, "etcd-three"), ...targetsOf(one, "etcd-one")];
  const prometheus = new Prometheus(program, targets, (end) => t.after(end));
  await Promise.all([loseQuorum(three, prometheus), fillSlowDisk(one)]);
  await until(() => prometheus.isDone, "all alerts have fired or the deadline has passed");
  assert.deepEqual(prometheus.missing, []);
});

test("the rules pass their unit tests", async () => {
  const args = ["test", "rules", join(packageRoot, "scripts", "monitoring", "alerts.test.yml")];
  const { status, stdout, stderr } = spawnSync("promtool", args, {
    env: await debianPrograms("prometheus"),
    encoding: "utf8",
  });
  assert.equal(status, 0, stdout + stderr);
});
