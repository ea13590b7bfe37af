/** A cluster with a fault, and the means to follow doctor's advice as an operator would. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { dirname } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { collectState, diagnose, type CheckResult, type Finding } from "../../../src/tools/doctor/index.js";
import { Cluster, until, type ClusterMember } from "../../support/index.js";
import { ownEtcdctl, runOwnEtcdctl } from "../own-etcdctl.js";
import { runProgram } from "../pair.js";
import { programPath } from "../tools/harness.js";

type Id = Finding["id"];
type Programs = Readonly<Record<"etcd" | "etcdctl" | "etcdutl", string>>;

export interface Scenario {
  readonly name: string;
  /** The scenario fails unless it has seen each of these appear, and disappear after the advice. */
  readonly cures: readonly Id[];
  /** Whether the fault or finding exists only on etcd-ts. */
  readonly isExtension?: true;
  /** Whether it also runs without LONG=1. */
  readonly isQuick?: true;
  run(incident: Incident): Promise<void>;
}

export const quotedIn = (fix: string): string[] => fix.split("`").filter((_, i) => i % 2 === 1);
export const flagsIn = (fix: string): string[] => quotedIn(fix).filter((text) => text.startsWith("--"));

export class Incident {
  readonly t: TestContext;
  readonly programs: Programs;
  readonly cured = new Set<Id>();
  isSkipped = false;
  cluster!: Cluster;
  /** A command under which the members run. */
  wrapper: readonly string[] = [];
  /** Doctor's flags. Its endpoint defaults to the first member. */
  endpoints: readonly string[] | undefined;
  timing = { heartbeatMs: 0, electionMs: 0 };
  tls: Readonly<Record<"cacert" | "cert" | "key", string>> | undefined;
  /** The members whose client URL has changed. */
  readonly urls = new Map<ClusterMember, string>();
  readonly #flags = new Map<ClusterMember, readonly string[]>();
  #writeCount = 0;

  constructor(t: TestContext, programs: Programs) {
    this.t = t;
    this.programs = programs;
  }

  get isEtcd(): boolean {
    return this.programs.etcd !== programPath("etcd");
  }

  get members(): [ClusterMember, ClusterMember, ClusterMember] {
    return this.cluster.members as Incident["members"];
  }

  get directory(): string {
    return dirname(this.members[0].dataDir);
  }

  skip(reason: string): void {
    this.isSkipped = true;
    this.t.skip(reason);
  }

  async start(
    size: number | string[][],
    flags: readonly string[] = [],
    options: Parameters<typeof Cluster.start>[2] = {},
  ): Promise<Incident["members"]> {
    const commands =
      typeof size === "number" ? Array.from({ length: size }, () => [...this.wrapper, this.programs.etcd]) : size;
    this.cluster = await Cluster.start(commands, flags, options);
    this.t.after(() => this.cluster.stop());
    await this.write();
    return [...this.members];
  }

  urlOf(member: ClusterMember): string {
    return this.urls.get(member) ?? `http://127.0.0.1:${member.clientPort}`;
  }

  #connectionFlags(member = this.members[0]): string[] {
    const tls = Object.entries(this.tls ?? {}).map(([name, file]) => `--${name}=${file}`);
    return [`--endpoints=${this.urlOf(member)}`, ...tls];
  }

  /** Repeats an etcdctl command until it succeeds. */
  async ctl(line: string, member?: ClusterMember): Promise<string> {
    let result = { code: 1, stdout: "", stderr: "" };
    const attempt = async (): Promise<boolean> => {
      result = await runOwnEtcdctl([...this.#connectionFlags(member), ...line.split(" ")]);
      return result.code === 0 || delay(300, false);
    };
    await until(attempt, () => `${line}: ${result.stderr}`);
    return result.stdout;
  }

  /** Shows that the cluster is available, with a key that must survive. */
  async write(member?: ClusterMember): Promise<void> {
    await this.ctl(`put /kept/${this.#writeCount++} kept`, member);
  }

  /** Starts a member with these flags, in addition to those of its earlier starts. */
  async launch(member: ClusterMember, flags: readonly string[] = []): Promise<void> {
    const all = [...(this.#flags.get(member) ?? []), ...flags];
    this.#flags.set(member, all);
    const initialCluster = this.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    await member.launch([...this.wrapper, this.programs.etcd], initialCluster, "existing", all).ready();
  }

  /** Restarts one member at a time. The cluster must accept a write while each is down, unless it is out of space. */
  async roll(
    flags: readonly string[] | ((member: ClusterMember) => readonly string[]),
    members: readonly ClusterMember[] = this.members,
    isWritable = true,
  ): Promise<void> {
    for (const member of members) {
      await member.member!.stop();
      const other = this.members.find((each) => each !== member);
      if (this.members.length >= 3) await (isWritable ? this.write(other) : this.ctl("get /kept/0", other));
      await this.launch(member, typeof flags === "function" ? flags(member) : flags);
    }
  }

  /** Runs the commands of the advice that match, in order, with the server's own tools. Only `values` may be filled in. */
  async paste(fix: string, pattern = /./, values: Readonly<Record<string, string>> = {}): Promise<void> {
    const commands = quotedIn(fix).filter((text) => /^etcd(ctl|utl) /.test(text) && pattern.test(text));
    assert.notEqual(commands.length, 0, `${pattern} in ${fix}`);
    for (const command of commands) {
      const [name, ...args] = command
        .replace(/\b[A-Z]{2,}\b/g, (word) => values[word] ?? assert.fail(`placeholder in ${command}`))
        .split(" ");
      const program = /^(du|top|revert)$/.test(args[0]!) ? ownEtcdctl : this.programs[name as keyof Programs];
      const flags = name === "etcdutl" ? [] : this.#connectionFlags().slice(command.includes("--endpoints") ? 1 : 0);
      await until(async () => {
        const { code, stderr } = await runProgram(program, [...flags, ...args], {
          env: { PATH: process.env["PATH"] },
          cwd: this.directory,
        });
        // Members reject a membership change for some seconds after they connect.
        if (code !== 0 && !/unhealthy cluster|in sync with leader/.test(stderr))
          throw new Error(`${command}: ${stderr}`);
        return code === 0 || delay(1000, false);
      }, command);
    }
  }

  /** Repeats the diagnosis until it is as expected. */
  async diagnosis(isExpected: (findings: Finding[], checks: CheckResult[]) => boolean): Promise<CheckResult[]> {
    let checks: CheckResult[] = [];
    let timeoutMs = 1500;
    const attempt = async (): Promise<boolean> => {
      const tls = this.tls && {
        ca: readFileSync(this.tls.cacert),
        cert: readFileSync(this.tls.cert),
        key: readFileSync(this.tls.key),
      };
      const client = { endpoints: this.endpoints ?? [this.urlOf(this.members[0])], tls };
      checks = diagnose(await collectState({ client, timeoutMs: (timeoutMs += 100) }), this.timing);
      return (
        isExpected(
          checks.flatMap(({ findings }) => findings),
          checks,
        ) || delay(700, false)
      );
    };
    await until(attempt, () =>
      JSON.stringify(checks.filter(({ status }) => status === "findings" || status === "skipped")),
    );
    return checks;
  }

  /**
   * Waits for findings whose evidence and advice match, and passes their advice to `follow`. Their checks must then run
   * in full without them, the cluster must accept writes, and all earlier writes must be there.
   */
  async cure(
    expected: Partial<Record<Id, RegExp>>,
    follow: (fix: string, ...others: string[]) => unknown,
  ): Promise<void> {
    const ids = Object.keys(expected) as Id[];
    let fixes: string[] = [];
    const before = await this.diagnosis((findings) => {
      fixes = ids.flatMap(
        (id) =>
          findings.find((each) => each.id === id && expected[id]!.test([...each.evidence, each.fix].join("\n")))?.fix ??
          [],
      );
      return fixes.length === ids.length;
    });
    await follow(fixes[0]!, ...fixes.slice(1));
    await this.write();
    const isAffected = ({ findings }: CheckResult): boolean => findings.some(({ id }) => ids.includes(id));
    await this.diagnosis((_, checks) =>
      checks.every(
        (check, i) =>
          !isAffected(before[i]!) ||
          (!isAffected(check) && (check.reasons.length === 0 || ["passed", "not-applicable"].includes(check.status))),
      ),
    );
    assert.equal(await this.ctl("get /kept/ --prefix --print-value-only"), "kept\n".repeat(this.#writeCount));
    for (const id of ids) this.cured.add(id);
  }
}
