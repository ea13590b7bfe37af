/** Starts etcdctl or etcdutl with the arguments and the environment of this process. */
import { runTool, type Command } from "../tools/cli/index.js";

export async function startTool(root: Command): Promise<never> {
  if (process.pid === 1) await import("./as-init.js");
  return runTool(root, process.argv.slice(2), process.env);
}
