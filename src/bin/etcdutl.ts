/** The etcdutl command. */
import { etcdutl } from "../tools/etcdutl/index.js";
import { startTool } from "./start-tool.js";

// The AWS SDK's version is pinned, so its notice about future versions does not concern the user.
process.env["AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED"] = "true";

void startTool(etcdutl());
