/**
 * Runs the program of `etcdctl lock`, and stops it before its lease can expire. A guard process does the same if this
 * one cannot (lock-guard.worker.ts).
 */
import { fileURLToPath } from "node:url";
import type { LeaseSession } from "../../client/index.js";
import { threadFile, type Environment } from "../../platform/base/index.js";
import { CommandError, ExitCode } from "../cli/index.js";
import { ProcessTree, runningProcess, systemNowMs } from "./process-tree.js";
import { runProgram, type ProgramFailure } from "./program.js";

export type GuardMessage =
  /** The first message: the variable of the `ProcessTree`. */
  | { readonly variable: string }
  /** The time until which the lease is certain to be alive, by `systemNowMs`. */
  | { readonly deadlineMs: number }
  /** The program's process. */
  | { readonly identity: string };

/** The share of the lease's TTL that a program has between SIGTERM and SIGKILL. */
const graceShare = 0.1;
const graceMsMax = 30_000;

interface LockedProgramOptions {
  readonly lease: LeaseSession;
  /** Resolves if the lock's key is deleted. */
  readonly deleted: Promise<void>;
  readonly environment: Environment;
}

export const lockLost = (reason: string): CommandError =>
  new CommandError(ExitCode.Interrupted, `lock lost: ${reason}`);

/** Returns null if the program has succeeded. Throws CommandError if it had to be stopped. */
export async function runLockedProgram(
  program: readonly string[],
  { lease, deleted, environment }: LockedProgramOptions,
): Promise<ProgramFailure | null> {
  const variable = `LOCKED_BY_ETCDCTL_${lease.id.toString(16)}`;
  const tree = new ProcessTree(variable);
  const { spawn } = process.getBuiltinModule("node:child_process");
  const args = [fileURLToPath(threadFile("tools/etcdctl/lock-guard.worker.js"))];
  const guard = spawn(process.execPath, args, {
    detached: true,
    env: environment,
    stdio: ["pipe", "ignore", "ignore"],
  });
  guard.stdin.on("error", () => {});
  const tell = (message: GuardMessage): void => void guard.stdin.write(`${JSON.stringify(message)}\n`);
  tell({ variable });

  const unconfirmed = "its lease could not be renewed in time";
  let lose!: (reason: string) => void;
  const lost = new Promise<string>((resolve) => (lose = resolve));
  let timer: NodeJS.Timeout | undefined;
  let deadlineMs = Infinity;
  const graceMs = Math.min(graceShare * lease.ttlMs, graceMsMax);
  const isLate = (): boolean => systemNowMs() >= deadlineMs - graceMs;
  const extend = (): void => {
    if (isLate()) return;
    deadlineMs = systemNowMs() + lease.aliveUntilMs - performance.now();
    tell({ deadlineMs });
    clearTimeout(timer);
    timer = setTimeout(lose, Math.max(0, deadlineMs - graceMs - systemNowMs()), unconfirmed);
  };
  // Another client may hold the lock already, so the program gets no time to clean up.
  const loseNow = (reason: string) => (): void => {
    deadlineMs = 0;
    lose(reason);
  };
  extend();
  lease.onRenewal(extend);
  void lease.ended.then(loseNow("its lease has ended"));
  void deleted.then(loseNow("its key was deleted"));
  for (const event of ["error", "exit"]) guard.once(event, () => lose("the process that guards it has exited"));

  const started = (pid: number): void => {
    const identity = runningProcess(pid)?.identity ?? "";
    tree.add(identity);
    tell({ identity });
  };
  try {
    if (isLate()) throw lockLost(`${unconfirmed}; the program was not started`);
    const result = await Promise.race([lost, runProgram(program, { ...environment, [variable]: "1" }, started)]);
    if (typeof result !== "string" && !isLate()) return result;
    await tree.stop(() => deadlineMs);
    throw lockLost(`${typeof result === "string" ? result : unconfirmed}; the program was stopped`);
  } finally {
    clearTimeout(timer);
    deadlineMs = 0;
    guard.kill("SIGKILL");
  }
}
