/**
 * The test server, published as `etcd-ts/testing`: real members as child processes, on free ports and in a temporary
 * directory. Everything that this file exports is a compatibility promise, and is recorded in api-report.txt.
 *
 * Thread: the caller's, and for several members a worker thread that forwards their peer traffic.
 *
 *   await using etcd = await startEtcd({ seed: { greeting: "hello" } });
 *   await using client = await connect(etcd.connectOptions);
 *   await etcd.restart();
 */
export { startEtcd } from "./start-etcd.js";
export type { StartOptions, TestCluster, TestMember } from "./api.js";
