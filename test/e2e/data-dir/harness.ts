/** Test harness that manages a single member's directories and runs etcd-ts or etcd servers and tools on them. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import { gunzipSync } from "node:zlib";
import { memberPaths, type MemberPaths } from "../../../src/server/index.js";
import {
  base64,
  callAt,
  Member,
  optionsWithFixedIds,
  ourBinaries,
  ourCommand,
  packageRoot,
  temporaryDir,
  type JsonObject,
} from "../../support/index.js";
import { runProgram, type ProgramResult } from "../pair.js";

export const ours = ourCommand();
export const { etcdctl, etcdutl } = ourBinaries;

/** The peer URL that `optionsWithFixedIds` advertises. */
export const peerUrl = "http://127.0.0.1:7";
/** Makes `snapshot restore` create the member that `Site.launch` starts. */
export const asMember = [`--initial-cluster=default=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`];
/** Keeps recent writes out of the database, so that they survive only if the WAL does. */
export const laggingDatabase = ["--backend-batch-interval=1h", "--backend-batch-limit=1000000"];

/** The state that must survive a change of server or format. */
export interface Summary {
  readonly memberId: string;
  readonly revision: string;
  readonly keys: string;
  readonly hash: string;
}

export async function summaryOf({ port }: Member): Promise<Summary> {
  const all = base64("\0");
  const { header, count = 0 } = await callAt(port, "KV/Range", { key: all, range_end: all, count_only: true });
  const { hash } = await callAt(port, "Maintenance/HashKV", {});
  const { member_id: memberId, revision } = header as JsonObject;
  return { memberId: String(memberId), revision: String(revision), keys: String(count), hash: String(hash) };
}

export async function putKeys({ port }: Member, prefix: string, count: number): Promise<void> {
  for (let i = 0; i < count; i++)
    await callAt(port, "KV/Put", { key: base64(`${prefix}${i}`), value: base64(`v${i}`) });
}

/** Runs a tool that must succeed. */
export async function succeed(program: string, ...args: readonly string[]): Promise<ProgramResult> {
  const result = await runProgram(program, args);
  assert.equal(result.code, 0, `${args.join(" ")}: ${result.stderr}`);
  return result;
}

/** Runs our etcdutl, which must fail with a message and no stack trace. Returns its stderr. */
export async function etcdutlError(...args: readonly string[]): Promise<string> {
  const { code, stderr } = await runProgram(etcdutl, args);
  assert.notEqual(code, 0, `${args.join(" ")} succeeded`);
  assert.doesNotMatch(stderr, /^\s+at /m);
  return stderr;
}

/** A temporary directory with a member's data directory and, optionally, a separate WAL directory. */
export class Site {
  readonly root: string;
  readonly dataDir: string;
  /** "" if the WAL is in the data directory. */
  readonly walDir: string;
  readonly paths: MemberPaths;
  readonly #members: Member[] = [];

  private constructor(root: string, hasWalDir: boolean) {
    this.root = root;
    this.dataDir = join(root, "data");
    this.walDir = hasWalDir ? join(root, "wal") : "";
    this.paths = memberPaths(this.dataDir, this.walDir);
  }

  static async create(t: TestContext, { hasWalDir = false } = {}): Promise<Site> {
    const dir = await temporaryDir();
    const site = new Site(dir.path, hasWalDir);
    t.after(async () => {
      for (const member of site.#members) await member.kill();
      await dir.remove();
    });
    return site;
  }

  /** --data-dir and --wal-dir. */
  get flags(): readonly string[] {
    return [`--data-dir=${this.dataDir}`, ...(this.walDir === "" ? [] : [`--wal-dir=${this.walDir}`])];
  }

  async launch(command: readonly string[], ...flags: readonly string[]): Promise<Member> {
    // A single etcd member waits for most of an election timeout before it campaigns.
    const quick = ["--heartbeat-interval=20", "--election-timeout=200"];
    const all = [...this.flags, ...(command === ours ? [] : quick), ...flags];
    const member = Member.launch(await optionsWithFixedIds(command, this.dataDir, all));
    this.#members.push(member);
    return member;
  }

  /** Resolves to null if the server exits instead of serving. */
  async tryStart(command: readonly string[], ...flags: readonly string[]): Promise<Member | null> {
    const member = await this.launch(command, ...flags);
    return (await serves(member)) ? member : null;
  }

  async start(command: readonly string[], ...flags: readonly string[]): Promise<Member> {
    const member = await this.launch(command, ...flags);
    assert.ok(await serves(member), member.log.slice(-15).join("\n"));
    return member;
  }

  /** Starts a server that must exit with an error, and returns its log output. */
  async startAndFail(command: readonly string[], ...flags: readonly string[]): Promise<string> {
    const member = await this.launch(command, ...flags);
    assert.equal(await serves(member), false, "the server started");
    assert.notEqual((await member.exited).code, 0);
    return member.log.join("\n");
  }

  /** Starts a server, reads its data, and kills it. */
  async read(command: readonly string[], ...flags: readonly string[]): Promise<Summary> {
    return readAndKill(await this.start(command, ...flags));
  }

  /** Leaves a killed member with 10 keys, the last 5 of them only in its WAL. */
  async fill(command: readonly string[]): Promise<Summary> {
    const first = await this.start(command);
    await putKeys(first, "stored", 5);
    await first.stop();
    const second = await this.start(command, ...laggingDatabase);
    await putKeys(second, "logged", 5);
    return readAndKill(second);
  }

  /** Saves a snapshot of a new etcd-ts member with 5 keys, removes the member, and returns the file's path. */
  async saveSnapshot(): Promise<{ readonly path: string; readonly summary: Summary }> {
    const path = join(this.root, "snapshot.db");
    const member = await this.start(ours);
    await putKeys(member, "saved", 5);
    await succeed(etcdctl, `--endpoints=127.0.0.1:${member.port}`, "snapshot", "save", path);
    const summary = await readAndKill(member);
    this.wipe();
    return { path, summary };
  }

  /** Replaces the member with nothing but `file` at `member/snap/db`. */
  place(file: string): void {
    this.wipe();
    mkdirSync(this.paths.snapDir, { recursive: true, mode: 0o700 });
    copyFileSync(file, this.paths.dbPath);
  }

  wipe(): void {
    for (const path of [this.dataDir, this.paths.walDir]) rmSync(path, { recursive: true, force: true });
  }

  /** Unpacks a data directory that the build of `commit` left after kill -9, and returns what that build served. */
  unpack(commit: string): Summary {
    const fixture = join(packageRoot, "test", "fixtures", `data-dir-${commit}`);
    for (const name of readdirSync(fixture, { recursive: true, encoding: "utf8" })) {
      if (!name.endsWith(".gz")) continue;
      const path = join(this.dataDir, name.slice(0, -3)).replace(
        join(this.dataDir, "member", "wal"),
        this.paths.walDir,
      );
      mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
      writeFileSync(path, gunzipSync(readFileSync(join(fixture, name))), { mode: 0o600 });
    }
    return JSON.parse(readFileSync(join(fixture, "expected.json"), "utf8")) as Summary;
  }
}

/** Returns the name and hash of every file. */
export function filesOf({ root }: Site): string[] {
  const names = readdirSync(root, { recursive: true, encoding: "utf8" }).toSorted();
  const hashOf = (name: string): string =>
    createHash("sha1")
      .update(readFileSync(join(root, name)))
      .digest("hex");
  return names.filter((name) => statSync(join(root, name)).isFile()).map((name) => `${name} ${hashOf(name)}`);
}

export async function readAndKill(member: Member): Promise<Summary> {
  const summary = await summaryOf(member);
  await member.kill();
  return summary;
}

/** Returns whether the member becomes ready. Every version of etcd logs this line. */
function serves(member: Member): Promise<boolean> {
  return member.waitForLog("ready to serve client requests").then(
    () => true,
    () => false,
  );
}
