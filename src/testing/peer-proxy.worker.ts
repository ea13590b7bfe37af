/**
 * Runs the peer proxy on its own thread, so that a test that blocks its event loop does not stop the cluster's
 * heartbeats. It sends a message when it listens, and after each list of isolated members that it receives.
 */
import { parentPort, workerData } from "node:worker_threads";
import { PeerProxy, type Route } from "./peer-proxy.js";

const proxy = new PeerProxy();
parentPort!.on("message", (isolated: readonly string[]) => {
  proxy.isolate(isolated);
  parentPort!.postMessage(null);
});
void Promise.all((workerData as readonly Route[]).map((route) => proxy.listen(route))).then(() =>
  parentPort!.postMessage(null),
);
