/** Runs members under strace, which records their system calls in order and can delay them or make them fail. */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { requireExtendedTier, runsTier } from "../../src/platform/base/test-tier.test-support.js";
import { Member, type MemberOptions } from "./member.js";
import { until } from "./until.js";

/** Always true in the basic tier, so that a misclassified test fails in TracedMember instead of being skipped. */
export const hasStrace = !runsTier("extended") || spawnSync("strace", ["-o", "/dev/null", "true"]).status === 0;

/** One system call, from its first line in the trace to its last. */
export interface SystemCall {
  readonly name: string;
  /** The arguments as strace prints them, with descriptors followed by their paths. */
  readonly args: string;
  /** The return value: -1 on failure, or null if the call did not return. */
  result: number | null;
  /** The text that strace prints after the return value, such as a descriptor's path or an error name. */
  outcome: string;
  /** Line numbers in the trace. `end` is Infinity if the call did not return. */
  readonly begin: number;
  end: number;
}

/** Parses a trace into calls, ordered by their start. */
const parseTrace = (text: string): SystemCall[] => {
  const calls: SystemCall[] = [];
  const open = new Map<string, SystemCall>();
  for (const [at, line] of text.split("\n").entries()) {
    const words = /^(\d+) +(?:<\.\.\. (\w+) resumed>|(\w+)\()(.*)$/.exec(line);
    if (words === null) continue;
    const [, thread = "", resumed, name = "", rest = ""] = words;
    const call: SystemCall | undefined =
      resumed === undefined
        ? { name, args: rest, result: null, outcome: "", begin: at, end: Infinity }
        : open.get(thread);
    if (call === undefined) continue;
    if (resumed === undefined) calls.push(call);
    open.set(thread, call);
    const returned = /\) += (-?\d+)([^"]*)$/.exec(rest);
    if (returned === null) continue;
    call.result = Number(returned[1]);
    call.outcome = returned[2]!;
    call.end = at;
  }
  return calls;
};

/** A member, and the trace of its system calls. */
export class TracedMember {
  /** The spawned process is strace, which exits with the member's status. */
  readonly member: Member;
  readonly #path: string;

  /** `flags` are extra strace flags, such as fault injection. The trace is written to the file `path`. */
  constructor(options: MemberOptions, path: string, calls: readonly string[], flags: readonly string[] = []) {
    requireExtendedTier("strace");
    this.#path = path;
    // execve is traced to get the process ID. The "?" prefix tolerates calls that this machine does not have.
    const traced = ["execve", ...calls].map((name) => `?${name}`).join(",");
    const strace = ["strace", "-f", "-y", "-s", "4096", "-o", path, "-e", `trace=${traced}`, ...flags];
    this.member = Member.launch({ ...options, command: [...strace, ...options.command] });
  }

  calls(): SystemCall[] {
    return parseTrace(readFileSync(this.#path, "utf8"));
  }

  /** Polls until `condition` is true. Polling is needed because the trace is a file. */
  until(condition: () => boolean): Promise<void> {
    return until(condition, "the expected system calls appear in the trace");
  }

  /** Sends SIGKILL to the member itself, because strace does not act on signals. */
  async kill(): Promise<void> {
    const [processId] = /^\d+/.exec(readFileSync(this.#path, "utf8")) ?? [];
    try {
      process.kill(Number(processId ?? this.member.pid), "SIGKILL");
    } catch {
      // The process has already exited.
    }
    await this.member.exited;
  }
}
