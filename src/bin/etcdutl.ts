/** The etcdutl command. */
import { runTool } from "../tools/cli/index.js";
import { etcdutl } from "../tools/etcdutl/index.js";

// The AWS SDK's version is pinned, so its notice about future versions does not concern the user.
process.env["AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED"] = "true";

void runTool(etcdutl(), process.argv.slice(2), process.env);
