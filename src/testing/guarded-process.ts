/**
 * Child processes and directories that do not outlive this process, even if it is killed with SIGKILL. Each has a shell
 * that reads from a pipe of this process. A line dismisses it, and the end of the pipe makes it clean up. The shells are
 * in their own process groups, so that a signal to this one does not reach them.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { closeSync, mkdtempSync, openSync } from "node:fs";
import { rm } from "node:fs/promises";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** `$$` is the outer shell, which `exec` turns into the program. */
const runScript = '(read -r _ <&3 || kill -9 $$) & exec "$@" 3<&-';
/** The pause lets the members die first. */
const removeScript = 'read -r _ <&3 || { sleep 1; rm -rf -- "$1"; }';

function spawnGuard(script: string, args: readonly string[], output: number | "ignore"): [ChildProcess, () => void] {
  // The developer's own settings must not reach a test server.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("ETCD_")));
  const child = spawn("/bin/sh", ["-c", script, "sh", ...args], {
    stdio: ["ignore", output, output, "pipe"],
    detached: true,
    env,
  });
  const pipe = (child.stdio[3] as Socket | null | undefined)?.on("error", () => {});
  child.unref();
  pipe?.unref();
  return [child.on("error", () => {}), () => void pipe?.end("\n")];
}

export class GuardedProcess {
  readonly #child: ChildProcess;
  readonly #exited: Promise<void>;
  #isRunning = true;

  /** Standard output and standard error are appended to `logFile`. */
  constructor(command: readonly string[], logFile: string) {
    const log = openSync(logFile, "a");
    const [child, dismiss] = spawnGuard(runScript, command, log);
    closeSync(log);
    this.#child = child;
    this.#exited = new Promise((resolve) => {
      const finish = (): void => {
        this.#isRunning = false;
        dismiss();
        resolve();
      };
      child.once("exit", finish).once("error", finish);
    });
  }

  /** Undefined once the process has exited. */
  get pid(): number | undefined {
    return this.#isRunning ? this.#child.pid : undefined;
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name);
  }

  async kill(): Promise<void> {
    this.#child.ref();
    this.#child.kill("SIGKILL");
    await this.#exited;
  }
}

export class GuardedDirectory {
  readonly path = mkdtempSync(join(tmpdir(), "etcd-ts-testing-"));
  readonly #dismiss = spawnGuard(removeScript, [this.path], "ignore")[1];

  async remove(): Promise<void> {
    await rm(this.path, { recursive: true, force: true });
    this.#dismiss();
  }
}
