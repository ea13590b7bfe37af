/**
 * Makes the process what those who look after an etcd expect: its name and command line, and its way with signals.
 *
 * `dist/bin/etcd` loads this before all else: until then Node's own ways hold, by which SIGUSR2 ends the process. The
 * launcher (scripts/etcd.sh) does what must be done before Node starts: it takes variables away that Node would obey,
 * bars the debugger's port, and says in NOHUP whether SIGHUP was ignored, which Node forgets.
 */
import { closeSync, createWriteStream, openSync, readFileSync, writeFileSync, writeSync } from "node:fs";
import { setFlagsFromString } from "node:v8";
import { beginThread } from "../platform/base/index.js";

/**
 * Without effect on a Go program that does not ask for them. Node would end, or open its debugger's port. A member's log
 * level follows the first two (src/bin/etcd.ts).
 */
const ignored = ["SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGXCPU", "SIGIO", "SIGPWR"] as const;

function ignoreSignals(): void {
  const nothing = (): void => {};
  for (const signal of ignored) process.on(signal, nothing);
  if (process.env["NOHUP"] !== undefined) process.on("SIGHUP", nothing);
}

/** Shows the command line as it was typed, without Node and its flags: for `pidof`, and who reads etcd's flags there. */
function showCommandLine(): void {
  const line = readFileSync("/proc/self/cmdline");
  let typed = 0;
  for (let skipped = 0; skipped <= process.execArgv.length; skipped++) typed = line.indexOf(0, typed) + 1;
  // Field 48 of proc(5), counted from behind the name, which may hold spaces.
  const argStart = Number(
    readFileSync("/proc/self/stat", "latin1")
      .replace(/^.*\) /s, "")
      .split(" ")[45],
  );
  const memory = openSync("/proc/self/mem", "r+");
  writeSync(memory, Buffer.concat([line.subarray(typed), Buffer.alloc(typed)]), 0, line.length, argStart);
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
function leavePipesAlone(): void {
  for (const [name, fd] of [
    ["stdout", 1],
    ["stderr", 2],
  ] as const) {
    const value = createWriteStream("", { fd, autoClose: false }).on("error", () => {});
    Object.defineProperty(process, name, { value });
  }
}

/** What asks for a text or another command, and not for a member. */
const otherwise = /^(--?(h|help|version)|gateway|grpc-proxy)$/;

resetV8();
leavePipesAlone();
ignoreSignals();
try {
  // For `pgrep -x` and `ps -C`. Threads that the main thread makes later have this name, too, until they take their own.
  writeFileSync("/proc/self/comm", "etcd");
  showCommandLine();
} catch {
  // Not Linux, or /proc is closed to the process: it goes by Node's name.
}
// The longest part of a start that can be done beside the rest.
if (!process.argv.slice(2).some((argument) => otherwise.test(argument))) beginThread("apply/apply.worker.js", "apply");
