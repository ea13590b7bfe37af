/** The etcdutl command. */
import { complete, exactArguments, execute } from "../cli/index.js";
import { etcdutl } from "../utl/index.js";

// The AWS SDK's version is pinned, so its notice about future versions does not concern the user.
process.env["AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED"] = "true";

const root = etcdutl();
const args = exactArguments(process.argv.slice(2));
if (complete(root, args)) process.exit(0);
void execute(root, args, process.env).then((code) => process.exit(code));
