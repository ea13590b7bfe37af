/**
 * Makes the process what those who look after an etcd expect: its name and command line, and its way with signals.
 *
 * `dist/bin/etcd` loads this before all else: until then Node's own ways hold, by which SIGUSR2 ends the process. The
 * launcher (scripts/etcd.sh) does what must be done before Node starts: it takes variables away that Node would obey,
 * bars the debugger's port, and says in NOHUP whether SIGHUP was ignored, which Node forgets.
 */
import { closeSync, createWriteStream, openSync, readFileSync, writeFileSync, writeSync } from "node:fs";
import { setFlagsFromString } from "node:v8";
import { prestartThread } from "../platform/base/index.js";

/**
 * Without effect on a Go program that does not ask for them. Node would end, or open its debugger's port. A member's log
 * level follows the first two (src/bin/etcd.ts).
 */
const ignoredSignals = ["SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGXCPU", "SIGIO", "SIGPWR"] as const;

function ignoreSignals(): void {
  const noop = (): void => {};
  for (const signal of ignoredSignals) process.on(signal, noop);
  if (process.env["NOHUP"] !== undefined) process.on("SIGHUP", noop);
}

/** Shows the command line as it was typed, without Node and its flags: for `pidof`, and who reads etcd's flags there. */
function rewriteCommandLine(): void {
  const line = readFileSync("/proc/self/cmdline");
  let userArgsStart = 0;
  for (let skipped = 0; skipped <= process.execArgv.length; skipped++)
    userArgsStart = line.indexOf(0, userArgsStart) + 1;
  // Field 48 of proc(5), counted from behind the name, which may hold spaces.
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
 * V8's settings are the defaults again. The heap of this thread keeps what the launcher has set for it; but Node compiles
 * its own modules anew for each thread unless all settings are the defaults, which was a fifth of a start. The one that matters later is set again by src/bin/etcd.ts.
 */
function resetV8(): void {
  const defaults = ["--max-semi-space-size=0", "--initial-old-space-size=0", "--short-builtin-calls"];
  for (const flag of [...defaults, "--heap-growing-percent=0"]) setFlagsFromString(flag);
}

/**
 * Node's own streams, which it opens for each thread's output, make a pipe non-blocking for all processes that share it:
 * the script that started this one would lose what it prints. These carry only what Node or a library has to say.
 */
function keepStdioBlocking(): void {
  for (const [name, fd] of [
    ["stdout", 1],
    ["stderr", 2],
  ] as const) {
    const value = createWriteStream("", { fd, autoClose: false }).on("error", () => {});
    Object.defineProperty(process, name, { value });
  }
}

/** What asks for a text or another command, and not for a member. */
const nonServerArgument = /^(--?(h|help|version)|gateway|grpc-proxy)$/;

resetV8();
keepStdioBlocking();
ignoreSignals();
try {
  // For `pgrep -x` and `ps -C`. Threads that the main thread makes later have this name, too, until they take their own.
  writeFileSync("/proc/self/comm", "etcd");
  rewriteCommandLine();
} catch {
  // Not Linux, or /proc is closed to the process: it goes by Node's name.
}
// The longest part of a start that can be done beside the rest.
if (!process.argv.slice(2).some((argument) => nonServerArgument.test(argument)))
  prestartThread("apply/apply.worker.js", "apply");
