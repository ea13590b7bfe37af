/**
 * Tests `etcdutl convert`. One command turns a stopped etcd's data directory into one for etcd-ts, or the reverse. The
 * result must be the same member of the same cluster, with every acknowledged write. Corrupt input must be rejected
 * with the location of the corruption, leaving no output behind.
 */
import assert from "node:assert/strict";
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import {
  callAt,
  etcdBinaries,
  etcdVersion,
  ourBinaries,
  previousEtcdVersion,
  Member,
  optionsWithFixedIds,
  ourCommand,
  temporaryDir,
  type EtcdBinaries,
} from "../support/index.js";
import { blocksOf } from "./cluster/operator.js";
import { programEnv, runProgram, type ProgramResult } from "./pair.js";

const { etcdutl } = ourBinaries;
const dir = await temporaryDir();
after(() => dir.remove());
const at = (name: string): string => join(dir.path, name);

/** The commands from docs/migrate.md that convert to the etcd-ts format and back. */
const [toOurs = "", toEtcd = ""] = (await blocksOf("migrate.md", "sh", "Convert a copy")).flatMap((block) =>
  block.split("\n").filter((line) => line.startsWith("etcdutl convert ")),
);

/** Runs the documented command with this test's directories. */
const convert = (command: string, from: string, to: string, more = ""): Promise<ProgramResult> => {
  const withDirs = command.replace(/--data-dir \S+ --output-dir \S+/, `--data-dir ${at(from)} --output-dir ${at(to)}`);
  const env = { ...programEnv, PATH: `${dirname(etcdutl)}:${programEnv["PATH"]}` };
  return runProgram("bash", ["--norc", "-c", `${withDirs} ${more}`], { env });
};

/** etcdctl commands whose output must be the same before and after a conversion. */
const queries = [
  "member list -w json",
  "lease list",
  "user get u",
  "role get r",
  "alarm list",
  "endpoint hashkv -w json",
  "get --prefix k -w json",
  "get k1 --rev 8",
];

class RunningServer {
  readonly #member: Member;
  readonly #etcdctl: string;

  private constructor(member: Member, etcdctl: string) {
    this.#member = member;
    this.#etcdctl = etcdctl;
  }

  static async start(command: readonly string[], dataDir: string, etcdctl: string): Promise<RunningServer> {
    // Make the database lag behind the WAL, as it may when a server is killed.
    const flags = ["--backend-batch-interval=1h", "--backend-batch-limit=1000000"];
    return new RunningServer(await Member.start(await optionsWithFixedIds(command, at(dataDir), flags)), etcdctl);
  }

  async runEtcdctl(line: string): Promise<string> {
    const endpoint = `127.0.0.1:${this.#member.port}`;
    const { stdout, stderr, code } = await runProgram(this.#etcdctl, [`--endpoints=${endpoint}`, ...line.split(" ")]);
    assert.equal(code, 0, `${line}: ${stderr}`);
    // Ignore the term, because each start holds an election.
    return stdout.replaceAll(endpoint, "").replace(/"raft_term":\d+/g, '"raft_term":0');
  }

  /** Raises a NOSPACE alarm. Puts are rejected until it is disarmed. */
  async raiseAlarm(): Promise<void> {
    await callAt(this.#member.port, "Maintenance/Alarm", { action: "ACTIVATE", memberID: "9", alarm: "NOSPACE" });
  }

  async queryState(): Promise<string[]> {
    const outputs: string[] = [];
    for (const line of queries) outputs.push(`${line}\n${await this.runEtcdctl(line)}`);
    return outputs;
  }

  async position(): Promise<{ raftTerm: number; raftIndex: number }> {
    const [{ Status }] = JSON.parse(await this.runEtcdctl("endpoint status -w json")) as [
      { Status: { raftTerm: number; raftIndex: number } },
    ];
    return Status;
  }

  kill(): Promise<unknown> {
    return this.#member.kill();
  }
}

const fill = async (server: RunningServer): Promise<void> => {
  for (let i = 0; i < 10; i++) await server.runEtcdctl(`put k${i % 4} v${i}`);
  const lease = (await server.runEtcdctl("lease grant 100000")).split(" ")[1]!;
  await server.runEtcdctl(`put k-leased x --lease=${lease}`);
  for (const line of ["del k2", "compaction 5", "role add r", "user add u:p"]) await server.runEtcdctl(line);
  for (let i = 0; i < 10; i++) await server.runEtcdctl(`put k${i} late${i}`);
  await server.raiseAlarm();
  // defrag commits everything so far to the database. The later writes are only in the WAL.
  for (const line of ["defrag", "role grant-permission r readwrite k", "user grant-role u r", "del k9"])
    await server.runEtcdctl(line);
};

/** Asserts that a conversion succeeded, and returns the fields of its last log line. */
const conversionSummary = ({ stderr, code }: ProgramResult): Record<string, number> => {
  assert.equal(code, 0, stderr);
  return JSON.parse(stderr.trimEnd().split("\n").at(-1)!) as Record<string, number>;
};

for (const version of [etcdVersion, previousEtcdVersion]) {
  test(`converts data from etcd ${version} to etcd-ts and back`, async (t) => {
    const cache = await etcdBinaries(version);
    if (cache.kind === "skipped") return t.skip(cache.reason);
    const { etcd, etcdctl }: EtcdBinaries = cache.binaries;
    const name = (step: string): string => `${version}-${step}`;
    const first = await RunningServer.start([etcd], name("etcd"), etcdctl);
    await fill(first);
    const [expected, position] = [await first.queryState(), await first.position()];
    await first.kill();

    const end = conversionSummary(await convert(toOurs, name("etcd"), name("ours")));
    assert.deepEqual([end["term"], end["last-index"]], [position.raftTerm, position.raftIndex]);
    assert.ok(end["consistent-index"]! < end["last-index"]!, "the WAL has entries that the database lacks");
    // Convert back before etcd-ts runs on the data, because that would raise the cluster version.
    conversionSummary(await convert(toEtcd, name("ours"), name("back")));
    const back = await RunningServer.start([etcd], name("back"), etcdctl);
    assert.deepEqual(await back.queryState(), expected);
    await back.kill();

    const ours = await RunningServer.start(ourCommand(), name("ours"), etcdctl);
    assert.deepEqual(await ours.queryState(), expected);
    if (version !== etcdVersion) return void (await ours.kill());
    await ours.runEtcdctl("alarm disarm");
    await ours.runEtcdctl("put k by-ours");
    const further = await ours.queryState();
    await ours.kill();
    conversionSummary(await convert(toEtcd, name("ours"), name("further")));
    const again = await RunningServer.start([etcd], name("further"), etcdctl);
    assert.deepEqual(await again.queryState(), further);
    await again.kill();
  });
}

test("rejects corrupt, truncated or missing files, reports where, and leaves no output", async (t) => {
  const source = at(`${etcdVersion}-etcd`);
  if (!existsSync(source)) return t.skip("etcd is not available");
  const [segment] = readdirSync(join(source, "member", "wal")).filter((name) => name.endsWith(".wal"));
  const wal = join("member", "wal", segment!);
  const database = join("member", "snap", "db");
  const flip = (path: string, byte: number): void => {
    const bytes = readFileSync(path);
    bytes[byte]! ^= 1;
    writeFileSync(path, bytes);
  };
  const erased = (bytes: Buffer): Buffer => bytes.fill(0, 2 * 4096);
  const corruptions: readonly [corrupt: (dir: string) => void, expected: RegExp][] = [
    [(dir) => flip(join(dir, wal), 300), /\.wal: the record at byte \d+ is corrupt/],
    [(dir) => truncateSync(join(dir, database), 5000), /the file has 5000 bytes, too few for \d+ pages/],
    [(dir) => writeFileSync(join(dir, database), erased(readFileSync(join(dir, database)))), /page \d+/],
    [(dir) => rmSync(join(dir, wal)), /it has no WAL in/],
    [(dir) => rmSync(join(dir, database)), /it has no .*db/],
  ];
  for (const [corrupt, expected] of corruptions) {
    const corruptDir = at("damaged");
    rmSync(corruptDir, { recursive: true, force: true });
    cpSync(source, corruptDir, { recursive: true });
    corrupt(corruptDir);
    const { code, stderr } = await convert(toOurs, "damaged", "none");
    assert.equal(code, 1, stderr);
    assert.match(stderr, expected);
    assert.equal(existsSync(at("none")), false);
  }
});

test("etcdutl check verifies a whole etcd or etcd-ts data directory and reports what is corrupt", async (t) => {
  const [ofEtcd, ofOurs] = [at(`${etcdVersion}-etcd`), at(`${etcdVersion}-ours`)];
  if (!existsSync(ofEtcd)) return t.skip("etcd is not available");
  const check = async (dataDir: string): Promise<readonly [code: number, states: string, text: string]> => {
    const { code, stdout, stderr } = await runProgram(etcdutl, ["check", "--data-dir", dataDir]);
    const states = stdout.matchAll(/^(\w+) +(ok|damaged) /gm);
    return [code, Array.from(states, ([, part, state]) => `${part} ${state}`).join(), stdout + stderr];
  };
  for (const dataDir of [ofEtcd, ofOurs]) {
    const [code, states, text] = await check(dataDir);
    assert.deepEqual([code, states], [0, "log ok,database ok,index ok,hashkv ok"], text);
  }
  const flip = (path: string, byte: number): void => {
    const bytes = readFileSync(path);
    bytes[byte]! ^= 1;
    writeFileSync(path, bytes);
  };
  const copyMemberDir = (): string => {
    rmSync(at("damaged"), { recursive: true, force: true });
    cpSync(ofOurs, at("damaged"), { recursive: true });
    return join(at("damaged"), "member");
  };
  writeFileSync(join(copyMemberDir(), "quarantine"), "the revisions differ\n");
  const [quarantinedCode, , report] = await check(at("damaged"));
  assert.equal(quarantinedCode, 1, report);
  assert.match(report, /^member +diverged .*quarantine: the revisions differ\n.*Delete nothing yet/m);
  const wal = join(copyMemberDir(), "wal");
  flip(
    join(
      wal,
      readdirSync(wal).find((name) => name.endsWith(".seg"))!,
    ),
    100,
  );
  const [, states, text] = await check(at("damaged"));
  assert.equal(states, "log damaged,database ok,index ok,hashkv ok", text);
  assert.match(text, /\.seg/);
  const data = join(copyMemberDir(), "snap", "db");
  // Change the value everywhere, including in free pages, but not inside a password hash.
  const withoutValue = readFileSync(data, "latin1").replaceAll(/(?<![\w./$])v9/g, "w9");
  writeFileSync(data, withoutValue, "latin1");
  const [code, withoutDatabase, advice] = await check(at("damaged"));
  assert.deepEqual([code, withoutDatabase], [1, "log ok,database damaged"], advice);
  assert.match(advice, /bucket .*key[^]*replace the member: run member remove/);
});

test("does not touch the data directory of a running etcd", async (t) => {
  const cache = await etcdBinaries();
  if (cache.kind === "skipped") return t.skip(cache.reason);
  const { etcd, etcdctl } = cache.binaries;
  const server = await RunningServer.start([etcd], "running", etcdctl);
  const { code, stderr } = await convert(toOurs, "running", "none", "--timeout 100ms");
  assert.deepEqual([code, /in use by another process/.test(stderr)], [2, true], stderr);
  const rejected = Member.launch(await optionsWithFixedIds(ourCommand(), at("running")));
  await rejected.exited;
  assert.match(rejected.log.join("\n"), /in use by another process/);
  assert.match(await server.runEtcdctl("put k v"), /OK/);
  await server.kill();
});
