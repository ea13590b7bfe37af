/** The etcdctl command. */
import { runTool } from "../cli/index.js";
import { etcdctl } from "../ctl/index.js";

void runTool(etcdctl(), process.argv.slice(2), process.env);
