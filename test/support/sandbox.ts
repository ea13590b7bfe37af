/**
 * A private machine for tests that run as root: its own mount, PID, network, IPC and UTS namespaces, an empty /run, and
 * read-only cgroups. Container runtimes, kubelets and package scripts that run in it cannot change the host's mounts,
 * network or cgroups. It shares the host's files, except where the test mounts over them.
 *
 * All of its processes end when it is closed or when the test process exits.
 */
import { spawn, spawnSync, type ChildProcess, type ChildProcessWithoutNullStreams } from "node:child_process";
import { once } from "node:events";
import { constants } from "node:os";
import { failInCi } from "./etcd-cache.js";

const namespaces = ["--mount", "--net", "--ipc", "--uts"];

/** PID 1 of the sandbox. It waits for the end of its input, and Bash reaps orphans in the meantime. */
const init = `set -e
findmnt --list --noheadings --types cgroup,cgroup2 --output TARGET | xargs -r -n 1 mount -o remount,bind,ro
mount -t tmpfs tmpfs /run
ip link set lo up
echo ready
read -r || true`;

export interface CommandResult {
  /** The exit code, or 128 plus the number of the signal. */
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Returns the reason to skip tests that need a sandbox and Debian's tools, or false if they can run. */
export function sandboxSkip(): string | false {
  const probe = [...namespaces, "--pid", "--fork", "--mount-proc", "sh", "-c", "command -v ip && command -v apt-get"];
  if (spawnSync("unshare", probe).status === 0) return false;
  const reason = "the test needs root, iproute2 and a Debian-based system";
  failInCi(reason);
  return reason;
}

/** A process in a sandbox, with its output so far. */
export class SandboxProcess {
  stdout = "";
  stderr = "";
  readonly child: ChildProcessWithoutNullStreams;
  readonly exited: Promise<CommandResult>;

  constructor(child: ChildProcessWithoutNullStreams) {
    this.child = child;
    child.stdout.setEncoding("utf8").on("data", (text: string) => (this.stdout += text));
    child.stderr.setEncoding("utf8").on("data", (text: string) => (this.stderr += text));
    this.exited = once(child, "close").then(([code, signal]) => {
      const status = (code as number | null) ?? 128 + constants.signals[signal as NodeJS.Signals];
      return { status, stdout: this.stdout, stderr: this.stderr };
    });
  }
}

export class Sandbox {
  /** Variables of every command. Tests may add to them. Without SHLVL, Bash reads ~/.bashrc if its input is a socket. */
  readonly env: Record<string, string> = { PATH: `${process.env["PATH"]}:/usr/sbin:/sbin`, SHLVL: "1" };
  readonly #holder: ChildProcess;
  readonly #closed: Promise<unknown>;

  private constructor(holder: ChildProcess) {
    this.#holder = holder;
    this.#closed = once(holder, "close");
  }

  static async open(): Promise<Sandbox> {
    const args = [...namespaces, "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c", init];
    const holder = spawn("unshare", args, { stdio: ["pipe", "pipe", "inherit"] });
    const sandbox = new Sandbox(holder);
    const failed = sandbox.#closed.then(() => Promise.reject(new Error("failed to set up a sandbox")));
    await Promise.race([once(holder.stdout, "data"), failed]);
    return sandbox;
  }

  /** Starts a program, with / as its working directory and `input` as its standard input. */
  spawn(command: readonly string[], input = ""): SandboxProcess {
    const pid = this.#holder.pid!;
    const enter = [`--target=${pid}`, ...namespaces, `--pid=/proc/${pid}/ns/pid_for_children`];
    const child = spawn("nsenter", [...enter, "--", ...command], { env: this.env });
    // The program may exit without reading.
    child.stdin.on("error", () => {}).end(input);
    return new SandboxProcess(child);
  }

  /** Runs a Bash script, in which `args` are $1 and so on, and returns its output. Throws if any command fails. */
  async shell(script: string, ...args: string[]): Promise<string> {
    const command = ["bash", "-e", "-o", "pipefail", "-c", script, "bash", ...args];
    const { status, stdout, stderr } = await this.spawn(command).exited;
    if (status !== 0) throw new Error(`${script}\nexited with ${status}:\n${stdout}${stderr}`);
    return stdout;
  }

  /** Runs a Bash script, and returns whether it succeeded. */
  succeeds(script: string, ...args: string[]): Promise<boolean> {
    return this.shell(script, ...args).then(
      () => true,
      () => false,
    );
  }

  /** Kills all processes in the sandbox, which also removes its mounts. */
  async close(): Promise<void> {
    this.#holder.stdin!.end();
    await this.#closed;
  }
}
