/** Scenarios of membership, replication and latency. */
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import {
  base64,
  ClusterMember,
  etcdRelease,
  FaultyNetwork,
  freePorts,
  hasStrace,
  previousEtcdVersion,
} from "../../support/index.js";
import { hexId, ReplaceCommand, spareMember } from "../cluster/replace-command.js";
import { runProgram } from "../pair.js";
import { flagsIn, Incident, type Scenario } from "./incident.js";

/** Adds a learner, and promotes it as the next run of doctor advises. */
export async function grow(it: Incident, fix: string, flags: readonly string[] = []): Promise<void> {
  const ports = (await freePorts(2)) as [number, number];
  const added = new ClusterMember(`m${ports[0]}`, ports, it.directory, {
    flags: [],
    scheme: "http",
    domain: undefined,
  });
  await it.paste(fix, /member add/, { NAME: added.name, URL: added.peerUrl });
  await it.write();
  it.members.push(added);
  await it.launch(added, flags);
  const checks = await it.diagnosis((findings) => findings.some((each) => each.fix.includes("promote")));
  await it.paste(checks.flatMap(({ findings }) => findings.map((each) => each.fix)).join(), /promote/);
}

async function retime(it: Incident, fix: string): Promise<void> {
  for (const flag of flagsIn(fix)) await it.roll([flag]);
  // etcd does not report its timing.
  const valueOf = (flag: string): number => Number(new RegExp(`--${flag}=(\\d+)`).exec(fix)![1]);
  if (it.isEtcd) it.timing = { heartbeatMs: valueOf("heartbeat-interval"), electionMs: valueOf("election-timeout") };
}

export const consensusScenarios: readonly Scenario[] = [
  {
    name: "wrong endpoints, and a stopped cluster",
    cures: ["different-clusters", "endpoint-unreachable", "cluster-unreachable"],
    async run(it) {
      const [a] = await it.start(1);
      const [stranger] = await new Incident(it.t, it.programs).start(1);
      const both = [a, stranger].map((member) => it.urlOf(member));
      it.endpoints = both;
      await it.cure({ "different-clusters": /Correct --endpoints/ }, () => (it.endpoints = undefined));
      await stranger.member!.kill();
      it.endpoints = both;
      await it.cure({ "endpoint-unreachable": /remove the endpoint/ }, async (fix) => {
        await it.paste(fix);
        it.endpoints = undefined;
      });
      await a.member!.kill();
      await it.cure({ "cluster-unreachable": /members are running/ }, () => it.launch(a));
    },
  },
  {
    name: "all members advertise one address, and a peer URL is mistyped",
    cures: ["member-not-examined", "peer-url-unreachable"],
    isQuick: true,
    async run(it) {
      let shared: number | undefined;
      const [, b, c] = await it.start(3, [], {
        founderFlags: ({ clientPort }) => [`--advertise-client-urls=http://127.0.0.1:${(shared ??= clientPort)}`],
      });
      await it.cluster.moveLeader(b);
      assert.equal((await it.ctl("top --cluster --interval=10ms")).match(/ (leader|follower) /g)!.length, 1);
      await it.diagnosis((findings) =>
        findings.every(({ severity, fix }) => severity !== "critical" && !fix.includes("member remove")),
      );
      await it.cure(
        { "member-not-examined": /to --endpoints/ },
        () => (it.endpoints = it.members.map((member) => it.urlOf(member))),
      );
      for (const port of [...(await freePorts(1)), c.clientPort]) {
        await it.ctl(`member update ${await hexId(c)} --peer-urls=http://127.0.0.1:${port}`);
        await it.cure({ "peer-url-unreachable": new RegExp(`:${port}: `) }, (fix) =>
          it.paste(fix, /update/, { URL: c.peerUrl }),
        );
      }
    },
  },
  {
    name: "members stop, and are lost",
    cures: ["member-unreachable", "no-quorum"],
    async run(it) {
      const [a, b, c] = await it.start(3);
      await c.member!.kill();
      await it.cure({ "member-unreachable": /restart it/ }, () => it.launch(c));
      for (const { member } of [b, c]) await member!.kill();
      await it.cure({ "no-quorum": /Restart or reconnect/ }, () => it.launch(b));
      await it.cure({ "member-unreachable": it.isEtcd ? /member remove/ : /member replace/ }, async (fix) => {
        if (!it.isEtcd) {
          await rm(c.dataDir, { recursive: true });
          const command = new ReplaceCommand(it.cluster, /member replace (\w+)/.exec(fix)![1]!, c);
          await command.launchMember();
          return command.succeeds();
        }
        await it.paste(fix);
        it.members.pop();
        await it.cluster.add([it.programs.etcd], { isLearner: true });
      });
      for (const { member } of it.members.splice(1)) await member!.kill();
      await it.cure({ "no-quorum": /lost permanently/ }, (fix) =>
        it.roll(it.isEtcd ? flagsIn(fix) : fix.match(/--force[\w-]+/g)!, [a]),
      );
    },
  },
  {
    name: "too few voters, and an even number",
    cures: ["no-redundancy", "even-voters"],
    async run(it) {
      await it.start(2);
      await it.cure({ "no-redundancy": /2 voters/ }, (fix) => grow(it, fix));
      await it.cluster.add([it.programs.etcd]);
      await it.cure({ "even-voters": /4 voters/ }, (fix) => grow(it, fix));
    },
  },
  {
    name: "a replacement whose new member never starts",
    cures: ["replacement-in-progress"],
    isExtension: true,
    isQuick: true,
    async run(it) {
      const [old] = await it.start(1);
      const command = new ReplaceCommand(it.cluster, await hexId(old), await spareMember(it.cluster));
      await command.settings();
      await it.cure({ "replacement-in-progress": /still a learner/ }, (fix) => it.paste(fix));
    },
  },
  {
    name: "a partition, and frequent elections",
    cures: ["member-isolated", "voter-without-leader", "member-lagging", "frequent-leader-changes"],
    async run(it) {
      const network = new FaultyNetwork();
      const [a, b, c] = await it.start(3, ["--unsafe-no-fsync"], { network });
      for (const next of [a, b, a, b, a]) await it.cluster.moveLeader(next);
      for (const { peerUrl } of [a, b]) {
        network.cut(peerUrl, c.peerUrl);
        network.cut(c.peerUrl, peerUrl);
      }
      for (let i = 0; i < 22; i++)
        await Promise.all(Array.from({ length: 50 }, () => a.callWithRetry("KV/Put", { key: base64("a") })));
      await it.cure(
        { "member-lagging": /network/, "member-isolated": /network/, "voter-without-leader": /network/ },
        (fix) => {
          network.heal();
          return it.paste(fix);
        },
      );
      await it.cure({ "frequent-leader-changes": /--election-timeout=2000/ }, (fix) => it.roll(flagsIn(fix)));
    },
  },
  {
    name: "a slow network",
    cures: ["slow-network"],
    async run(it) {
      const network = new FaultyNetwork();
      network.delayMs = 110;
      await it.start(3, [], { network });
      await it.cure({ "slow-network": /round trips/ }, (fix) => retime(it, fix));
    },
  },
  {
    name: "a slow disk",
    cures: ["slow-disk", "disk-over-budget"],
    async run(it) {
      if (!hasStrace) return it.skip("strace is not available");
      const slowDisk =
        "strace -D -f --seccomp-bpf -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_exit=150000";
      it.wrapper = slowDisk.split(" ");
      await it.start(1);
      const writeSome = async (): Promise<void> => {
        for (let i = 0; i < 12; i++) await it.write();
      };
      await writeSome();
      await it.cure({ "slow-disk": /WAL fsyncs/ }, (fix) => retime(it, fix).then(writeSome));
      await it.cure({ "disk-over-budget": /longer than 10 ms/ }, () => {
        it.wrapper = [];
        return it.roll([]);
      });
    },
  },
  {
    name: "an unfinished upgrade",
    cures: ["version-skew"],
    async run(it) {
      const previous = await etcdRelease(previousEtcdVersion);
      if (previous.kind !== "ready") return it.skip(previous.reason);
      const [, , old] = await it.start([[it.programs.etcd], [it.programs.etcd], [previous.binaries.etcd]]);
      await it.cure({ "version-skew": /Finish the rolling upgrade/ }, async (fix) => {
        await it.roll([], [old]);
        await it.paste(fix);
      });
    },
  },
  {
    name: "an unfinished downgrade",
    cures: ["downgrade-in-progress"],
    async run(it) {
      await it.start(1);
      await it.ctl("downgrade enable 3.6");
      await it.cure({ "downgrade-in-progress": /to etcd 3\.6 / }, (fix) => it.paste(fix));
    },
  },
  {
    name: "a follower's link to the leader is broken",
    cures: ["member-degraded"],
    isExtension: true,
    async run(it) {
      const network = new FaultyNetwork();
      const members = await it.start(3, [], { network });
      const leader = await it.cluster.leader();
      network.cut(leader.peerUrl, members.find((member) => member !== leader)!.peerUrl);
      await it.cure({ "member-degraded": /only through another member/ }, () => network.heal());
    },
  },
  {
    name: "a drained member",
    cures: ["member-withdrawn"],
    isExtension: true,
    async run(it) {
      const [, b] = await it.start(3);
      await it.ctl(`member drain ${await hexId(b)}`);
      await it.cure({ "member-withdrawn": /drained/ }, (fix) => it.paste(fix));
    },
  },
  {
    name: "one member was restored from other data",
    cures: ["hash-mismatch", "revision-mismatch", "corrupt-alarm"],
    async run(it) {
      const [a, , c] = await it.start(3, it.isEtcd ? [] : ["--divergence-check=false"]);
      const other = new Incident(it.t, it.programs);
      await other.start(1);
      await other.ctl("put other data");
      for (let i = 0; i < 3; i++) await it.write();
      const fileOf = (source: Incident): string => join(source.directory, "snapshot");
      for (const source of [it, other]) await source.ctl(`snapshot save ${fileOf(source)}`);
      const initialCluster = it.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
      for (const { member, name, dataDir, peerUrl } of it.members) {
        await member!.kill();
        await rm(dataDir, { recursive: true });
        const flags = [
          `--name=${name}`,
          `--data-dir=${dataDir}`,
          `--initial-cluster=${initialCluster}`,
          `--initial-advertise-peer-urls=${peerUrl}`,
        ];
        assert.equal(
          (
            await runProgram(it.programs.etcdutl, [
              "snapshot",
              "restore",
              fileOf(name === c.name ? other : it),
              ...flags,
            ])
          ).code,
          0,
        );
      }
      await Promise.all(it.members.map((member) => it.launch(member)));
      await a.callWithRetry("Maintenance/Alarm", { action: 1, alarm: 2, memberID: await c.id() });
      const advice = /replace the member that differs/;
      await it.cure({ "corrupt-alarm": advice, "hash-mismatch": advice, "revision-mismatch": advice }, async (fix) => {
        await it.cluster.remove(c);
        await it.cluster.add([it.programs.etcd]);
        await it.paste(fix);
      });
    },
  },
  {
    name: "an intact member returns to two emptied ones",
    cures: ["member-diverged", "member-quarantined"],
    isExtension: true,
    async run(it) {
      const [a, b, c] = await it.start(3);
      for (const { member } of [a, b, c]) await member!.stop();
      for (const { dataDir } of [b, c]) await rm(dataDir, { recursive: true });
      await Promise.all([b, c].map((member) => member.relaunch().ready()));
      await it.ctl("put new history", b);
      a.relaunch();
      it.endpoints = [it.urlOf(b)];
      await it.cure({ "member-diverged": /Delete nothing yet/, "member-quarantined": /Keep its data/ }, async (fix) => {
        const report = JSON.stringify(await it.diagnosis(() => true));
        assert.match(report, /has not joined these members/);
        assert.doesNotMatch(report, /never started|member remove|did not respond/);
        for (const { member } of it.members.splice(1)) await member!.stop();
        await it.roll(fix.match(/--force[\w-]+/g)!);
        it.endpoints = undefined;
      });
    },
  },
];
