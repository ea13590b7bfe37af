/** The etcdctl command. */
import { runTool } from "../tools/cli/index.js";
import { etcdctl } from "../tools/etcdctl/index.js";

void runTool(etcdctl(), process.argv.slice(2), process.env);
