/**
 * Makes the process look and behave like etcd to operators: its name, its command line and its signal handling.
 *
 * `dist/bin/etcd` loads this module early. Until then Node's defaults apply, under which SIGUSR2 terminates the
 * process. The launcher (scripts/etcd.sh, or native/launcher in a release) does what must happen before Node starts: it
 * unsets environment variables that would affect Node, blocks the debugger port, and sets NOHUP if SIGHUP was ignored,
 * because Node resets ignored signals.
 */
import { closeSync, openSync, readFileSync, writeFile, writeFileSync, writeSync } from "node:fs";
import { Writable } from "node:stream";
import { cgroupMemoryLimit, prestartThread, setMemoryLimit } from "../platform/base/index.js";
import { exitOnSignalsAsInit, sizePools } from "../platform/native/index.js";
import { listenEarly } from "./early-listen.js";

/**
 * Signals that a Go program ignores by default, but on which Node would exit or open its debugger port. A member uses
 * the first two to change its log level (src/bin/etcd.ts).
 */
const ignoredSignals = ["SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGXCPU", "SIGIO", "SIGPWR"] as const;

function ignoreSignals(): void {
  const noop = (): void => {};
  for (const signal of ignoredSignals) process.on(signal, noop);
  if (process.env["NOHUP"] !== undefined) process.on("SIGHUP", noop);
}

/**
 * The kernel discards a signal for which PID 1 has no handler. With these listeners, a request to stop that arrives while
 * the modules load stays queued in the event loop, where the program's own listeners receive it.
 */
function holdStopSignals(): void {
  if (process.pid === 1) for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => {});
}

/**
 * Rewrites the process's command line to what the user typed, without Node and its flags, for `pidof` and for tools
 * that read etcd's flags from it.
 */
function rewriteCommandLine(): void {
  const line = readFileSync("/proc/self/cmdline");
  // A single-file program starts Node within its own process, so the kernel has only the user's arguments.
  if (!line.includes(process.execArgv.join("\0"))) return;
  let userArgsStart = 0;
  for (let skipped = 0; skipped <= process.execArgv.length; skipped++)
    userArgsStart = line.indexOf(0, userArgsStart) + 1;
  // arg_start is field 48 in proc(5). Fields are counted from after the process name, which may contain spaces.
  const argStart = Number(
    readFileSync("/proc/self/stat", "latin1")
      .replace(/^.*\) /s, "")
      .split(" ")[45],
  );
  const memory = openSync("/proc/self/mem", "r+");
  writeSync(
    memory,
    Buffer.concat([line.subarray(userArgsStart), Buffer.alloc(userArgsStart)]),
    0,
    line.length,
    argStart,
  );
  closeSync(memory);
}

/**
 * Replaces Node's stdout and stderr streams, which Node opens to forward each thread's output. Node's streams make a
 * pipe non-blocking for every process that shares it, so a script that started this process could lose its own output.
 * The replacements carry only output from Node or from libraries.
 */
function keepStdioBlocking(): void {
  for (const [name, fd] of [
    ["stdout", 1],
    ["stderr", 2],
  ] as const) {
    const value = new Writable({ write: (chunk: Buffer, _encoding, done) => writeFile(fd, chunk, () => done()) });
    Object.defineProperty(process, name, { value });
  }
}

/** Matches arguments that request help or the version instead of starting a member. */
const informationFlag = /^--?(h|help|version)$/;

keepStdioBlocking();
ignoreSignals();
holdStopSignals();
exitOnSignalsAsInit();
try {
  // Set the process name, for `pgrep -x` and `ps -C`. Threads created later inherit it until they set their own.
  // Unlike /proc/self/comm, this path is also writable in a program with a file capability.
  writeFileSync("/proc/thread-self/comm", "etcd");
  rewriteCommandLine();
} catch {
  // This is not Linux, or /proc is inaccessible. The process keeps Node's name.
}
const memoryLimitBytes = cgroupMemoryLimit();
sizePools(memoryLimitBytes);
const args = process.argv.slice(2);
const isProxy = args[0] === "gateway" || args[0] === "grpc-proxy";
if (!isProxy && !args.some((argument) => informationFlag.test(argument))) {
  setMemoryLimit(memoryLimitBytes);
  // Start loading the apply thread now. It is the longest part of startup that can run concurrently with the rest.
  prestartThread("apply/apply.worker.js", "apply");
  listenEarly(args, process.env);
}
