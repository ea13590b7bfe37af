/**
 * Entry point of the process that stops the program of `etcdctl lock` if etcdctl is killed or suspended. It reads one
 * `GuardMessage` per line.
 */
import { createInterface } from "node:readline";
import type { GuardMessage } from "./locked-program.js";
import { ProcessTree, systemNowMs } from "./process-tree.js";

// A command that kills etcdctl by name must not kill this process too.
process.title = "lock-guard";
// A service manager sends these to all processes of a service. etcdctl ignores them too, until the program has exited.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => {});

let tree: ProcessTree | undefined;
let deadlineMs = 0;
let timer: NodeJS.Timeout | undefined;
const stop = (): void => void tree?.stop(() => deadlineMs).then(() => process.exit(0));

createInterface({ input: process.stdin })
  .on("line", (line) => {
    const message = JSON.parse(line) as GuardMessage;
    if ("variable" in message) return void (tree = new ProcessTree(message.variable));
    if ("identity" in message) return tree?.add(message.identity);
    deadlineMs = message.deadlineMs;
    clearTimeout(timer);
    timer = setTimeout(stop, Math.max(0, deadlineMs - systemNowMs()));
  })
  .once("close", stop);
