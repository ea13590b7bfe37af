/** Entry point of `etcd gateway` and `etcd grpc-proxy`. dist/bin/etcd loads this module instead of the server. */
import { AsyncResource } from "node:async_hooks";
import { createLogger, type RootLogger } from "../platform/base/index.js";
import { exactArguments, execute } from "../tools/cli/index.js";
import { notifyServiceManager, writeBounded } from "../platform/native/index.js";
import { proxies } from "../tools/proxy/index.js";
import { exitBySignal } from "./exit-by-signal.js";

/**
 * Disables async context binding, which Node's HTTP/2 client performs for each request and which nothing here uses. In
 * Node 20 it defines a deprecated property, which takes half of a request's time.
 */
AsyncResource.prototype.bind = (bound) => bound;

/** Reports readiness to systemd. As in etcd, a failure to notify does not stop the proxy. */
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
