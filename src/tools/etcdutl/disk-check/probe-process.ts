/**
 * Runs the probe in a separate process, and watches its progress. A process cannot exit while one of its threads waits
 * for a hung disk, so this process never accesses the disk under test.
 */
import { realpathSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { threadFile, type Environment } from "../../../platform/base/index.js";
import { CommandError, ExitCode } from "../../cli/index.js";
import type { Activity, ProbeResult, ProbeTask, Role } from "./messages.js";

/**
 * A shell runs the probe and then removes the scratch directories. It outlives this process if necessary, so they are
 * also removed after SIGKILL, or when a hung disk recovers. Its output is closed first, which signals the probe's exit.
 */
const script = 'trap "" HUP INT TERM PIPE; a=$1 b=$2; shift 2; "$@"; exec >&-; [ -z "$a" ] || rm -rf -- "$a" "$b"';
const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
const tickMs = 100;
/** Maximum time to wait for the removal after a signal. */
const interruptMsMax = 3000;

/** An operation that did not complete within the stall timeout. */
export interface Stall {
  readonly kind: "stall";
  readonly role: Role;
  readonly operation: string;
}

interface ProbeOptions {
  readonly stallTimeoutMs: number;
  readonly environment: Environment;
}

/**
 * Resolves when the probe has finished and its files are removed, or when the disk hangs. Throws CommandError if the
 * probe fails or a signal arrives.
 */
export async function runProbe(
  task: ProbeTask,
  { stallTimeoutMs, environment }: ProbeOptions,
): Promise<Exclude<ProbeResult, { kind: "error" }> | Stall> {
  const { spawn } = process.getBuiltinModule("node:child_process");
  const { createInterface } = process.getBuiltinModule("node:readline");
  // In a single-file program, the path is /proc/self/exe, which would name the shell.
  const probe = [realpathSync(process.execPath), fileURLToPath(threadFile("tools/etcdutl/disk-check/probe.worker.js"))];
  const args = ["-c", script, "sh", task.scratch?.wal ?? "", task.scratch?.data ?? "", ...probe];
  const child = spawn("/bin/sh", args, { detached: true, env: environment });
  child.stdin.on("error", () => {}).write(`${JSON.stringify(task)}\n`);

  const watchdog = new Watchdog();
  let result: ProbeResult | undefined;
  let stderr = "";
  child.stderr.on("data", (chunk: Buffer) => (stderr = (stderr + chunk.toString()).slice(-2000)));
  const lines = createInterface({ input: child.stdout }).on("line", (line) => {
    const message = JSON.parse(line) as Activity | ProbeResult;
    if (message.kind === "activity") watchdog.note(message.role, message.operation);
    else result = message;
  });
  lines.once("close", () => {
    watchdog.note("data", null);
    watchdog.note("wal", "removing the check's files");
  });

  let signal: NodeJS.Signals | undefined;
  const onSignal = (received: NodeJS.Signals): void => {
    signal ??= received;
    child.stdin.destroy();
  };
  for (const name of signals) process.on(name, onSignal);
  let timer: NodeJS.Timeout | undefined;
  try {
    const end = await new Promise<Stall | number | null>((resolve, reject) => {
      child.once("error", reject).once("close", resolve);
      timer = setInterval(() => {
        const stall = watchdog.tick(signal === undefined ? stallTimeoutMs : Math.min(stallTimeoutMs, interruptMsMax));
        if (stall !== null) resolve(stall);
      }, tickMs);
    });
    const isStalled = end !== null && typeof end === "object";
    if (signal !== undefined) {
      const note = isStalled ? "; the check's files are removed when the disk responds again" : "";
      throw new CommandError(ExitCode.Interrupted, `interrupted by ${signal}${note}`);
    }
    if (isStalled) return end;
    if (result?.kind === "error") throw new CommandError(ExitCode.Io, result.message);
    if (result === undefined || end !== 0)
      throw new CommandError(ExitCode.Error, `the disk probe failed: ${stderr.trim()}`);
    return result;
  } finally {
    clearInterval(timer);
    for (const name of signals) process.off(name, onSignal);
    for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy();
    child.unref();
  }
}

/** Tracks how long the current operation in each directory has taken. It counts ticks, so Ctrl-Z is not a stall. */
class Watchdog {
  readonly #pending = new Map<Role, { readonly operation: string; ms: number }>();

  note(role: Role, operation: string | null): void {
    if (operation === null) this.#pending.delete(role);
    else this.#pending.set(role, { operation, ms: 0 });
  }

  /** Advances the time by one tick. Returns an operation that has taken longer than `timeoutMs`, if there is one. */
  tick(timeoutMs: number): Stall | null {
    for (const [role, pending] of this.#pending) {
      pending.ms += tickMs;
      if (pending.ms > timeoutMs) return { kind: "stall", role, operation: pending.operation };
    }
    return null;
  }
}
