/** Runs the external programs that `watch` and `lock` execute. They share the command's stdout and stderr. */
import { systemReason, type Environment } from "../../platform/base/index.js";
import { standardFiles } from "../cli/index.js";

/** Describes why a program failed, using the messages of Go's os/exec. */
export interface ProgramFailure {
  readonly text: string;
  /** The program's exit code, or 255 if a signal terminated it. */
  readonly code: number;
}

/** Go's descriptions of Linux signals. */
const signalDescriptions: Readonly<Partial<Record<NodeJS.Signals, string>>> = {
  SIGABRT: "aborted",
  SIGALRM: "alarm clock",
  SIGBUS: "bus error",
  SIGFPE: "floating point exception",
  SIGHUP: "hangup",
  SIGILL: "illegal instruction",
  SIGINT: "interrupt",
  SIGKILL: "killed",
  SIGPIPE: "broken pipe",
  SIGQUIT: "quit",
  SIGSEGV: "segmentation fault",
  SIGTERM: "terminated",
  SIGUSR1: "user defined signal 1",
  SIGUSR2: "user defined signal 2",
};

function spawnErrorText(program: string, { code = "", message }: NodeJS.ErrnoException): string {
  if (code === "ENOENT" && !program.includes("/")) return `exec: "${program}": executable file not found in $PATH`;
  return `fork/exec ${program}: ${systemReason(code, message)}`;
}

/**
 * Returns the caller's original environment. The launcher (scripts/setup.mjs) hides some variables from our Node
 * process by prefixing them with CALLERS_; this restores their names.
 */
export function callerEnvironment(env: Environment): Environment {
  return Object.fromEntries(Object.entries(env).map(([name, value]) => [name.replace(/^CALLERS_/, ""), value]));
}

/** Runs a program and waits for it to exit. Returns null on success. */
export function runProgram(
  program: readonly string[],
  env: Environment,
  started?: (pid: number) => void,
): Promise<ProgramFailure | null> {
  const { spawn } = process.getBuiltinModule("node:child_process");
  const [name = "", ...args] = program;
  return new Promise((resolve) => {
    const child = spawn(name, args, {
      env: callerEnvironment(env),
      stdio: ["ignore", standardFiles.output, standardFiles.error],
    });
    if (child.pid !== undefined) started?.(child.pid);
    child.once("error", (error) => resolve({ text: spawnErrorText(name, error), code: 1 }));
    child.once("close", (code, signal) => {
      if (signal !== null) resolve({ text: `signal: ${signalDescriptions[signal] ?? signal}`, code: 255 });
      else resolve(code === 0 ? null : { text: `exit status ${code}`, code: code! });
    });
  });
}
