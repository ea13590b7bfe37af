/** `etcd gateway` and `etcd grpc-proxy`: dist/bin/etcd loads this for them, and nothing of the server. */
import { AsyncResource } from "node:async_hooks";
import { createLogger, type RootLogger } from "../platform/base/index.js";
import { exactArguments, execute } from "../tools/cli/index.js";
import { notifyServiceManager, writeBounded } from "../platform/native/index.js";
import { proxies } from "../tools/proxy/index.js";
import { exitBySignal } from "./exit-by-signal.js";

/**
 * Node's HTTP/2 client binds a function for each request, for tools that follow asynchronous calls. Node 20 does that by
 * defining a deprecated property, which takes half of a request's time, and there is no such tool here.
 */
AsyncResource.prototype.bind = (bound) => bound;

/** As in etcd, the proxy goes on when nobody takes the word. */
function ready(logger: RootLogger): void {
  logger.info("notifying init daemon");
  const socket = process.env["NOTIFY_SOCKET"];
  try {
    if (socket !== undefined && socket !== "") notifyServiceManager(socket, "READY=1");
    logger.info("successfully notified init daemon");
  } catch (error) {
    logger.error("failed to notify systemd for readiness", { error });
  }
}

let received: NodeJS.Signals | undefined;
const stopped = new Promise<void>((resolve) => {
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    process.once(signal, () => {
      received = signal;
      resolve();
    });
  }
});
const root = proxies({
  commandLine: process.argv.slice(1),
  openLogger: (level) => createLogger({ level, format: "json", outputs: ["stderr"], write: writeBounded }),
  ready,
  stopped,
});
void execute(root, exactArguments(process.argv.slice(2)), process.env).then((code) => {
  if (received === undefined) process.exit(code);
  exitBySignal(received);
});
