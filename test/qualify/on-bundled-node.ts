/** Runs a script on the Node.js that releases bundle. Usage: `node on-bundled-node.js SCRIPT [ARGUMENT…]`. */
import { spawnSync } from "node:child_process";
import { useBundledNode } from "../support/bundled-node.js";

await useBundledNode();
process.exitCode = spawnSync("node", process.argv.slice(2), { stdio: "inherit" }).status ?? 1;
