/** The etcdctl command. */
import { etcdctl } from "../tools/etcdctl/index.js";
import { startTool } from "./start-tool.js";

void startTool(etcdctl());
