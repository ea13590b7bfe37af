/** The etcdutl command. */
import { runTool } from "../cli/index.js";
import { etcdutl } from "../utl/index.js";

// The AWS SDK's version is pinned, so its notice about future versions does not concern the user.
process.env["AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED"] = "true";

void runTool(etcdutl(), process.argv.slice(2), process.env);
