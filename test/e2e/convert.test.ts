/**
 * A stopped etcd's data folder is served by our server after one command, and ours by etcd: the same member of the same
 * cluster, with all that was acknowledged. What is damaged is refused with its place, and nothing is left.
 */
import assert from "node:assert/strict";
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import {
  callAt,
  etcdBinaries,
  etcdVersion,
  formerEtcdVersion,
  Member,
  optionsAlike,
  ourCommand,
  packageRoot,
  temporaryFolder,
  type EtcdBinaries,
} from "../support/index.js";
import { blocksOf } from "./cluster/operator.js";
import { programEnv, runProgram, type ProgramResult } from "./pair.js";

const etcdutl = join(packageRoot, "dist", "bin", "etcdutl");
const folder = await temporaryFolder();
after(() => folder.remove());
const at = (name: string): string => join(folder.path, name);

/** As docs/migrate.md has them: to a folder of ours, and back. */
const [toOurs = "", toEtcd = ""] = (await blocksOf("migrate.md", "sh", "Convert a copy")).flatMap((block) =>
  block.split("\n").filter((line) => line.startsWith("etcdutl convert ")),
);

/** Types the page's command, with other folders. */
const convert = (command: string, from: string, to: string, more = ""): Promise<ProgramResult> => {
  const folders = command.replace(/--data-dir \S+ --output-dir \S+/, `--data-dir ${at(from)} --output-dir ${at(to)}`);
  const env = { ...programEnv, PATH: `${dirname(etcdutl)}:${programEnv["PATH"]}` };
  return runProgram("bash", ["--norc", "-c", `${folders} ${more}`], { env });
};

/** What a server says of all that must be the same in its successor. */
const questions = [
  "member list -w json",
  "lease list",
  "user get u",
  "role get r",
  "alarm list",
  "endpoint hashkv -w json",
  "get --prefix k -w json",
  "get k1 --rev 8",
];

class Served {
  readonly #member: Member;
  readonly #etcdctl: string;

  private constructor(member: Member, etcdctl: string) {
    this.#member = member;
    this.#etcdctl = etcdctl;
  }

  static async start(command: readonly string[], dataDir: string, etcdctl: string): Promise<Served> {
    // The database lags behind the log, as it may when a server is killed.
    const flags = ["--backend-batch-interval=1h", "--backend-batch-limit=1000000"];
    return new Served(await Member.start(await optionsAlike(command, at(dataDir), flags)), etcdctl);
  }

  async ask(line: string): Promise<string> {
    const endpoint = `127.0.0.1:${this.#member.port}`;
    const { stdout, stderr, code } = await runProgram(this.#etcdctl, [`--endpoints=${endpoint}`, ...line.split(" ")]);
    assert.equal(code, 0, `${line}: ${stderr}`);
    // The term is that of the last election, and each start has one.
    return stdout.replaceAll(endpoint, "").replace(/"raft_term":\d+/g, '"raft_term":0');
  }

  /** As of a member that has no space left: puts are refused until it is disarmed. */
  async raiseAlarm(): Promise<void> {
    await callAt(this.#member.port, "Maintenance/Alarm", { action: "ACTIVATE", memberID: "9", alarm: "NOSPACE" });
  }

  async answers(): Promise<string[]> {
    const answers: string[] = [];
    for (const line of questions) answers.push(`${line}\n${await this.ask(line)}`);
    return answers;
  }

  async position(): Promise<{ raftTerm: number; raftIndex: number }> {
    const [{ Status }] = JSON.parse(await this.ask("endpoint status -w json")) as [
      { Status: { raftTerm: number; raftIndex: number } },
    ];
    return Status;
  }

  kill(): Promise<unknown> {
    return this.#member.kill();
  }
}

const fill = async (served: Served): Promise<void> => {
  for (let i = 0; i < 10; i++) await served.ask(`put k${i % 4} v${i}`);
  const lease = (await served.ask("lease grant 100000")).split(" ")[1]!;
  await served.ask(`put k-leased x --lease=${lease}`);
  for (const line of ["del k2", "compaction 5", "role add r", "user add u:p"]) await served.ask(line);
  for (let i = 0; i < 10; i++) await served.ask(`put k${i} late${i}`);
  await served.raiseAlarm();
  // Stores all of it in the database; what follows is in the log alone.
  for (const line of ["defrag", "role grant-permission r readwrite k", "user grant-role u r", "del k9"])
    await served.ask(line);
};

/** The fields of the log line that ends a conversion. */
const saidAtEnd = ({ stderr, code }: ProgramResult): Record<string, number> => {
  assert.equal(code, 0, stderr);
  return JSON.parse(stderr.trimEnd().split("\n").at(-1)!) as Record<string, number>;
};

for (const version of [etcdVersion, formerEtcdVersion]) {
  test(`converts data from etcd ${version} to etcd-ts and back`, async (t) => {
    const cache = await etcdBinaries(version);
    if (cache.kind === "skipped") return t.skip(cache.reason);
    const { etcd, etcdctl }: EtcdBinaries = cache.binaries;
    const name = (step: string): string => `${version}-${step}`;
    const first = await Served.start([etcd], name("etcd"), etcdctl);
    await fill(first);
    const [expected, position] = [await first.answers(), await first.position()];
    await first.kill();

    const end = saidAtEnd(await convert(toOurs, name("etcd"), name("ours")));
    assert.deepEqual([end["term"], end["last-index"]], [position.raftTerm, position.raftIndex]);
    assert.ok(end["consistent-index"]! < end["last-index"]!, "the WAL has entries that the database lacks");
    // Untouched by a server of ours, whose version would be the cluster's from then on.
    saidAtEnd(await convert(toEtcd, name("ours"), name("back")));
    const back = await Served.start([etcd], name("back"), etcdctl);
    assert.deepEqual(await back.answers(), expected);
    await back.kill();

    const ours = await Served.start(ourCommand(), name("ours"), etcdctl);
    assert.deepEqual(await ours.answers(), expected);
    if (version !== etcdVersion) return void (await ours.kill());
    await ours.ask("alarm disarm");
    await ours.ask("put k by-ours");
    const further = await ours.answers();
    await ours.kill();
    saidAtEnd(await convert(toEtcd, name("ours"), name("further")));
    const again = await Served.start([etcd], name("further"), etcdctl);
    assert.deepEqual(await again.answers(), further);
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
  const damages: readonly [corrupt: (dir: string) => void, expected: RegExp][] = [
    [(folder) => flip(join(folder, wal), 300), /\.wal: the record at byte \d+ is damaged/],
    [(folder) => truncateSync(join(folder, database), 5000), /the file has 5000 bytes, but \d+ pages/],
    [(folder) => writeFileSync(join(folder, database), erased(readFileSync(join(folder, database)))), /page \d+/],
    [(folder) => rmSync(join(folder, wal)), /it has no WAL in/],
    [(folder) => rmSync(join(folder, database)), /it has no .*db/],
  ];
  for (const [damage, says] of damages) {
    const damaged = at("damaged");
    rmSync(damaged, { recursive: true, force: true });
    cpSync(source, damaged, { recursive: true });
    damage(damaged);
    const { code, stderr } = await convert(toOurs, "damaged", "none");
    assert.equal(code, 1, stderr);
    assert.match(stderr, says);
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
  const damagedFolder = (): string => {
    rmSync(at("damaged"), { recursive: true, force: true });
    cpSync(ofOurs, at("damaged"), { recursive: true });
    return join(at("damaged"), "member");
  };
  const wal = join(damagedFolder(), "wal");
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
  const data = join(damagedFolder(), "snap", "db");
  // Also where it stands in pages that are free by now, but not within the hash of a password.
  const withoutValue = readFileSync(data, "latin1").replaceAll(/(?<![\w./$])v9/g, "w9");
  writeFileSync(data, withoutValue, "latin1");
  const [code, withoutDatabase, advice] = await check(at("damaged"));
  assert.deepEqual([code, withoutDatabase], [1, "log ok,database damaged"], advice);
  assert.match(advice, /bucket .*key[^]*replaced: member remove/);
});

test("does not touch the data directory of a running etcd", async (t) => {
  const cache = await etcdBinaries();
  if (cache.kind === "skipped") return t.skip(cache.reason);
  const { etcd, etcdctl } = cache.binaries;
  const served = await Served.start([etcd], "running", etcdctl);
  const { code, stderr } = await convert(toOurs, "running", "none", "--timeout 100ms");
  assert.deepEqual([code, /in use by another process/.test(stderr)], [2, true], stderr);
  const refused = Member.launch(await optionsAlike(ourCommand(), at("running")));
  await refused.exited;
  assert.match(refused.log.join("\n"), /in use by another process/);
  assert.match(await served.ask("put k v"), /OK/);
  await served.kill();
});
