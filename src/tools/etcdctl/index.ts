/**
 * etcdctl: the client of etcd's command line, one file a command or group of them.
 *
 * Main thread. Invariants: commands, flags, variables, outputs and exit codes are those of etcd's own etcdctl; where
 * there is a choice, its sources decide (go.etcd.io/etcd/etcdctl/v3).
 *
 *   process.exit(await execute(etcdctl(), ["get", "--prefix", "a"], process.env));
 */
export { etcdctl } from "./root.js";
