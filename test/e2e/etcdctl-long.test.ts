/**
 * Tests etcdctl commands that run until they are stopped or that generate IDs: all forms of watch, locks, elections,
 * leases and mirrors. The output must be the same for etcd's etcdctl against a real etcd, etcd's etcdctl against
 * etcd-ts, and our etcdctl against a real etcd.
 */
import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { etcdBinaries, freePorts, Member, ourCommand, temporaryDir, until } from "../support/index.js";
import { ownEtcdctl, runOwnEtcdctl } from "./own-etcdctl.js";
import { masked, RunningCommand } from "./running.js";
import { runProgram, startMember, startPair, type PairMember, type ProgramResult } from "./pair.js";

const cache = await etcdBinaries();
const ours = ourCommand();
const skip = cache.kind === "skipped" ? cache.reason : false;

const etcdutl = (): string => {
  if (cache.kind === "skipped") throw new Error(cache.reason);
  return cache.binaries.etcdutl;
};

/** A server, and the etcdctl that is used with it. */
interface Side extends PairMember {
  readonly program: string;
  /** Runs a command that exits on its own. */
  readonly command: (args: readonly string[], stdin?: string) => Promise<ProgramResult>;
}

let sides: readonly Side[] = [];
const stops: (() => Promise<unknown>)[] = [];

before(async () => {
  if (cache.kind !== "ready") return;
  const { etcd, etcdctl } = cache.binaries;
  // Allows removing a member right after it has joined.
  const flags = ["--strict-reconfig-check=false"];
  const pair = await startPair(etcd, ours, flags);
  stops.push(pair.stop);
  const dir = await temporaryDir();
  const other = await startMember("etcd", [etcd], dir.path, flags);
  stops.push(() => other.member.kill(), dir.remove);
  const withUpstreamEtcdctl = (side: PairMember): Side => ({
    ...side,
    program: etcdctl,
    command: (args, stdin) =>
      runProgram(etcdctl, [`--endpoints=${side.endpoint}`, ...args], stdin === undefined ? {} : { stdin }),
  });
  sides = [
    withUpstreamEtcdctl(pair.etcd),
    withUpstreamEtcdctl(pair.ours),
    {
      ...other,
      program: ownEtcdctl,
      command: (args, stdin) => runOwnEtcdctl([`--endpoints=${other.endpoint}`, ...args], stdin),
    },
  ];
});

after(async () => {
  for (const stop of stops) await stop();
});

/** Starts an etcdctl command in the background. */
const launch = (side: Side, args: readonly string[], env: NodeJS.ProcessEnv = {}, bar?: "bar"): RunningCommand =>
  new RunningCommand([side.program, `--endpoints=${side.endpoint}`, ...args], env, bar);

const run = async (side: Side, ...args: string[]): Promise<string> => {
  const { stdout, stderr, code } = await side.command(args);
  return `${masked(stdout + stderr)}${code === 0 ? "" : `status ${code}`}`;
};

/** Runs a scenario on every side, asserts that the outputs are equal, and returns them. */
const onEach = async (scenario: (side: Side) => Promise<readonly string[]>): Promise<readonly string[]> => {
  const [expected, ...others] = await Promise.all(sides.map(scenario));
  for (const actual of others) assert.deepEqual(actual, expected);
  return expected!;
};

const currentRevision = async (side: Side): Promise<number> => {
  const { stdout } = await side.command(["get", "x", "-w", "json"]);
  return (JSON.parse(stdout) as { header: { revision: number } }).header.revision;
};

/** Sorts the parts of an output, because members are listed in the order of their IDs, which are random. */
const inAnyOrder = (text: string): string =>
  text
    .split(/[\n,"]/)
    .toSorted()
    .join("\n");

// This test must run first, while the Raft log is short. An etcd member that joins through a snapshot can hang here.
test("etcdctl member, move-leader and defrag: a member joins, leads and leaves", { skip }, async () => {
  const printed = await onEach(async (side) => {
    const { command, clientPort: firstPort, peerPort: firstPeerPort } = side.member.options;
    const [port = 0, peerPort = 0] = await freePorts(2);
    const names = Object.entries({ FIRST: firstPort, FIRST_PEER: firstPeerPort, SECOND: port, SECOND_PEER: peerPort });
    const url = (of: number): string => `http://127.0.0.1:${of}`;
    const outputs: string[] = [];
    let id = "unknown";
    const runMasked = async (line: string): Promise<{ readonly stdout: string; readonly text: string }> => {
      const { stdout, stderr, code } = await side.command(line.split(" "));
      let text = masked(`${stdout}${stderr}`.replaceAll(id, "LEASE").replace(/^Member +\w+/gm, "Member LEASE"));
      for (const [name, number] of names) text = text.replaceAll(String(number), name);
      return { stdout, text: inAnyOrder(`${text.replace(/took \S+/g, "took TIME")}status ${code}`) };
    };
    const note = async (line: string): Promise<string> => {
      const { stdout, text } = await runMasked(line);
      outputs.push(text);
      return stdout;
    };
    /** Retries a command until its output contains `done`. For commands that a busy cluster may reject at first. */
    const noteWithRetry = async (done: string, line: string): Promise<void> => {
      let last = { stdout: "", text: "" };
      await until(
        async () => (last = await runMasked(line)).stdout.includes(done),
        () => `${line}: ${last.text}`,
      );
      outputs.push(last.text);
    };

    await note("defrag");
    const [first = ""] = (await side.command(["member", "list"])).stdout.split(",");
    // Give the first member a peer URL at which the second can reach it.
    await note(`member update ${first} --peer-urls=${url(firstPeerPort)}`);
    const added = await note(`member add second --peer-urls=${url(peerPort)} --learner`);
    id = /^Member +(\w+) added/.exec(added)![1]!;
    await note(`member add third --peer-urls=${url(firstPeerPort)}`);
    // The settings printed by `member add` must be enough to join.
    const settings = Object.fromEntries(
      Array.from(added.matchAll(/^(ETCD_\w+)="(.*)"$/gm), ([, name = "", value]) => [name, value]),
    );
    const dir = await temporaryDir();
    const env = { PATH: process.env["PATH"], ...settings };
    const second = Member.launchBare({ command, dataDir: dir.path, clientPort: port, peerPort, env }, [
      `--data-dir=${dir.path}`,
      `--listen-client-urls=${url(port)}`,
      `--advertise-client-urls=${url(port)}`,
      `--listen-peer-urls=${url(peerPort)}`,
    ]);
    try {
      await second.ready();
      await noteWithRetry("promoted", `member promote ${id}`);
      await note(`member promote ${id}`);
      for (const leader of [id, first])
        await noteWithRetry("transferred", `move-leader ${leader} --endpoints=127.0.0.1:${port}`);
      // A new leader rejects membership changes until it has applied its first entry. This read waits for that.
      await note("member list");
      await noteWithRetry("removed", `member remove ${id}`);
      await note("member list -w json");
    } finally {
      await second.kill();
      await dir.remove();
    }
    return outputs;
  });
  // Exactly two commands fail: adding a member with a duplicate peer URL, and promoting a member that is already a
  // voter.
  assert.equal(printed.filter((text) => text.includes("status 0")).length, printed.length - 2, printed.join("\n"));
});

test("etcdctl watch: history and new changes, in every output format", { skip }, async () => {
  const printed = await onEach(async (side) => {
    const from = (await currentRevision(side)) + 1;
    for (const [key, value] of ["wa 1", "wb 2", "wa 3"].map((each) => each.split(" ")))
      await run(side, "put", key!, value!);
    await run(side, "del", "wa");
    const outputs: string[] = [];
    const forms: readonly (readonly [number, readonly string[]])[] = [
      [11, ["watch", "w", "--prefix", `--rev=${from}`]],
      [12, ["watch", "wa", "--prev-kv", `--rev=${from}`]],
      [8, ["watch", "wa", "wc", `--rev=${from + 1}`]],
      [1, ["watch", "w", "--prefix", `--rev=${from}`, "-w", "json"]],
      [13, ["watch", "wb", `--rev=${from}`, "-w", "fields"]],
      [
        14,
        [
          "watch",
          "wa",
          `--rev=${from}`,
          "--",
          "sh",
          "-c",
          "echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE",
        ],
      ],
      [1, ["watch", "wa", "--rev=-1"]],
    ];
    for (const [lines, args] of forms) {
      const watching = launch(side, args);
      await watching.waitForLines(Math.min(lines, 1));
      const endsItself = args.includes("--rev=-1");
      if (!endsItself) await watching.waitForLines(lines === 1 ? 1 : lines - 2);
      outputs.push(await watching.end(endsItself ? undefined : "SIGINT"));
    }
    return outputs;
  });
  assert.match(printed[0]!, /^PUT\nwa\n1\nPUT\nwb\n2\nPUT\nwa\n3\nDELETE\nwa\n/);
});

test("etcdctl watch -i: multiple watches, progress requests and invalid input", { skip }, async () => {
  await onEach(async (side) => {
    const watching = launch(side, ["watch", "-i"]);
    watching.write("watch ia");
    watching.write("watch ib --prefix --prev-kv");
    watching.write("nonsense");
    // A progress notification shows that both watches exist. Repeat the request, because one that is sent too early is
    // dropped.
    await until(() => {
      watching.write("progress");
      return watching.output.includes("progress notify");
    }, "a progress notification");
    const outputs: string[] = [];
    await run(side, "put", "ia", "1");
    await run(side, "put", "ib2", "2");
    await run(side, "del", "ib2");
    for (let lines = 0; !watching.output.includes("DELETE\nib2");) await watching.waitForLines(++lines);
    const text = await watching.end("SIGINT");
    outputs.push(text.replace(/^progress notify.*\n/gm, "").replace(/^.*nonsense.*\n/gm, "NONSENSE\n"));
    for (const last of ["watch a --unknown", "watch a --"]) {
      const failing = launch(side, ["watch", "-i"]);
      for (const line of ["", "watch", "watch a b --prefix", last]) failing.write(line);
      outputs.push(await failing.end());
    }
    return outputs;
  });
});

test("etcdctl watch: keys from environment variables, and exec commands that fail", { skip }, async () => {
  const printed = await onEach(async (side) => {
    const { stdout } = await side.command(["put", "va", "1", "-w", "json"]);
    const { revision } = (JSON.parse(stdout) as { header: { revision: number } }).header;
    const from = `--rev=${revision}`;
    const variables = { ETCDCTL_WATCH_KEY: "va", ETCDCTL_WATCH_RANGE_END: "vb" };
    const outputs: string[] = [];
    for (const args of [
      ["sh", "-c", "kill -9 $$"],
      ["sh", "-c", "exit 7"],
      ["no-such-program"],
      ["/no/such/program"],
    ]) {
      const watching = launch(side, ["watch", from, "--", ...args], variables);
      outputs.push(await watching.end());
    }
    outputs.push(await launch(side, ["watch", "a"], variables).end());
    outputs.push(await launch(side, ["watch", "a"], { ETCDCTL_WATCH_RANGE_END: "vb" }).end());
    return outputs;
  });
  assert.match(printed[0]!, /signal: killed/);
});

test("etcdctl lock: mutual exclusion, handover, and running a command and returning its status", { skip }, async () => {
  const printed = await onEach(async (side) => {
    const first = launch(side, ["lock", "mutex"]);
    // The key, and its empty value.
    const outputs = [await first.waitForLines(2)];
    const second = launch(side, ["lock", "mutex", "--", "sh", "-c", "echo held $ETCD_LOCK_KEY $ETCD_LOCK_REV; exit 3"]);
    while ((await run(side, "get", "mutex", "--prefix", "--keys-only")).split("mutex/").length < 3);
    outputs.push(second.output, await first.end("SIGINT"), await second.end());
    outputs.push(await run(side, "get", "mutex", "--prefix"));
    outputs.push(await run(side, "lock", "mutex", "--ttl=5", "echo", "short"));
    return outputs;
  });
  assert.equal(printed[1], "", "two clients hold the lock");
  assert.match(printed[3]!, /^held mutex\/LEASE \d+/);
});

test("etcdctl elect: a leader, an observer and a successor", { skip }, async () => {
  await onEach(async (side) => {
    const first = launch(side, ["elect", "vote", "one"]);
    const outputs = [await first.waitForLines(2)];
    const listener = launch(side, ["elect", "-l", "vote"]);
    outputs.push(await listener.waitForLines(2));
    const second = launch(side, ["elect", "vote", "two"]);
    while ((await run(side, "get", "vote", "--prefix", "--keys-only")).split("vote/").length < 3);
    outputs.push(
      second.output,
      await first.end("SIGINT"),
      await second.waitForLines(2),
      await listener.waitForLines(4),
    );
    outputs.push(await listener.end("SIGINT"), await second.end("SIGINT"));
    outputs.push(await run(side, "elect", "vote"), await run(side, "elect"));
    return outputs;
  });
});

test(
  "etcdctl lease: grant, keys, timetolive, keep-alive, list and revoke, in every output format",
  { skip },
  async () => {
    await onEach(async (side) => {
      const outputs: string[] = [];
      // Revoke the leases left by the earlier lock and election tests, which could expire at any moment.
      const before = await side.command(["lease", "list"]);
      for (const id of before.stdout.match(/^[0-9a-f]{15,16}$/gm) ?? []) await run(side, "lease", "revoke", id);
      const { stdout } = await side.command(["lease", "grant", "500"]);
      const id = stdout.split(" ")[1]!;
      outputs.push(masked(stdout), await run(side, "put", "leased", "x", `--lease=${id}`));
      for (const format of ["simple", "json", "fields", "table"]) {
        // The remaining TTL depends on timing, so only its format is compared.
        const left = await run(side, "lease", "timetolive", id, "--keys", "-w", format);
        outputs.push(left.replace(/("ttl":|"TTL" : |\| +)4\d\d/g, "$1TTL"));
        outputs.push(await run(side, "lease", "list", "-w", format));
        outputs.push(await run(side, "lease", "keep-alive", "--once", id, "-w", format));
      }
      outputs.push(await run(side, "lease", "revoke", id), await run(side, "get", "leased"));
      outputs.push(await run(side, "lease", "revoke", id), await run(side, "lease", "timetolive", id));
      outputs.push(await run(side, "lease", "keep-alive", "--once", id), await run(side, "lease", "grant", "x"));
      const short = await side.command(["lease", "grant", "5"]);
      const alive = launch(side, ["lease", "keep-alive", short.stdout.split(" ")[1]!]);
      outputs.push(await alive.waitForLines(2), (await alive.end("SIGINT")).slice(0, 20));
      return outputs;
    });
  },
);

test("etcdctl watch from a compacted revision", { skip }, async () => {
  await onEach(async (side) => {
    for (let i = 0; i < 5; i++) await run(side, "put", "old", String(i));
    const revision = await currentRevision(side);
    const outputs = [await run(side, "compaction", String(revision), "--physical")];
    const late = launch(side, ["watch", "old", "--rev=2"]);
    outputs.push(await late.end());
    return outputs;
  });
});

test("etcdctl snapshot save: the file, the output and errors", { skip }, async () => {
  await onEach(async (side) => {
    const dir = await temporaryDir();
    const file = join(dir.path, "snapshot.db");
    await run(side, "put", "saved", "1");
    const saved = await side.command(["snapshot", "save", file]);
    const messages = saved.stderr
      .split("\n")
      .slice(0, -1)
      .map((line) => {
        const { level, logger, msg } = JSON.parse(line) as { level: string; logger?: string; msg: string };
        return [level, logger, msg].join(" ");
      });
    const status = await runProgram(etcdutl(), ["snapshot", "status", file, "-w", "json"]);
    assert.equal(status.code, 0, status.stderr);
    const missing = await side.command(["snapshot", "save", "/no/such/folder/file"]);
    const outputs = [saved.stdout.replace(dir.path, "FOLDER"), ...messages, (await readdir(dir.path)).join()];
    await dir.remove();
    return [...outputs, missing.stderr, String(missing.code)];
  });
});

test("etcdctl make-mirror: copies the keys under a prefix, and then each change", { skip }, async () => {
  const printed = await onEach(async (side) => {
    const copied = async (): Promise<string> => run(side, "get", "copy/", "--prefix");
    for (let i = 0; i < 3; i++) await run(side, "put", `mm/${i}`, String(i));
    const mirror = launch(side, ["make-mirror", "--prefix=mm/", "--dest-prefix=copy/", side.endpoint]);
    await until(async () => (await copied()).includes("copy/2"), "the first copy");
    await side.command(["txn"], "\nput mm/3 new\ndel mm/0\n\n\n");
    await run(side, "del", "mm/1");
    await until(async () => !(await copied()).includes("copy/1"), "the changes");
    const outputs = [await copied(), await mirror.end("SIGINT")];
    const options = ["make-mirror", "--prefix=mm/", "--no-dest-prefix", `--rev=${(await currentRevision(side)) + 1}`];
    const late = launch(side, [...options, side.endpoint]);
    await run(side, "put", "mm/late", "x");
    await until(async () => (await run(side, "get", "late")) !== "", "a change after the given revision");
    return [...outputs, await late.end("SIGINT")];
  });
  assert.equal(printed[0], "copy/2\n2\ncopy/3\nnew\n");
});

/** Masks the measurements and verdicts of `etcdctl check`, which depend on the machine. */
const maskVerdict = (text: string): string =>
  text
    .replace(/^(PASS: Throughput is|FAIL: Throughput too low:) \d+/gm, "THROUGHPUT")
    .replace(/^(PASS: Slowest request took|Slowest request took too long:) [\d.]+/gm, "SLOWEST")
    .replace(/^(PASS: Stddev is|Stddev too high:) [\d.]+/gm, "DEVIATION")
    .replace(/^(PASS|FAIL)$/gm, "VERDICT")
    .replace(/revision \d+/g, "revision N")
    .replace(/[\d.]+ MB/, "SIZE");

test("etcdctl check: prints verdicts, also when interrupted, and leaves no keys behind", { skip }, async () => {
  await onEach(async (side) => {
    const prefix = "/etcdctl-check-perf/";
    const check = launch(side, ["check", "perf", "--auto-compact", "--auto-defrag"], {}, "bar");
    const keys = async (): Promise<string> => run(side, "get", prefix, "--prefix", "--keys-only", "--limit=1");
    await until(async () => (await keys()) !== "", "a key");
    const rejected = await side.command(["check", "perf"]);
    const ended = maskVerdict(await check.end("SIGINT"))
      .replaceAll(side.endpoint, "ENDPOINT")
      .replace(/status 1$/, "");
    return [ended, await keys(), rejected.stderr, String(rejected.code)];
  });
  const [expected, actual] = await Promise.all(
    sides
      .filter(({ name }) => name === "etcd")
      .map(async (side) => maskVerdict(await launch(side, ["check", "datascale"], {}, "bar").end())),
  );
  assert.equal(actual, expected);
});

test("etcdctl downgrade: validate, enable and cancel", { skip }, async () => {
  const printed = await onEach(async (side) => {
    const outputs: string[] = [];
    for (const line of ["validate 3.5", "validate 3.6", "enable 3.6", "enable 3.6", "cancel"])
      outputs.push(await run(side, "downgrade", ...line.split(" ")));
    // A periodic check lowers the cluster version at any time after the first "enable". 3.6 is then no valid target.
    outputs[3] = outputs[3]!.replace("invalid downgrade target version", "cluster has a downgrade job in progress");
    return outputs.map((text) => text.replace(/cluster version 3\.\d/, "cluster version"));
  });
  assert.match(printed[2]!, /^Downgrade enable success/);
});
