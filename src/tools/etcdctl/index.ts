/**
 * etcdctl, the command-line client. Each command or group of commands has its own file.
 *
 * Runs on the main thread. Invariant: commands, flags, environment variables, output and exit codes match etcd's
 * etcdctl. When in doubt, follow its source (go.etcd.io/etcd/etcdctl/v3).
 *
 *   process.exit(await execute(etcdctl(), ["get", "--prefix", "a"], process.env));
 */
export { etcdctl } from "./root.js";
export { readConnectionSettings, type ConnectionSettings } from "./session.js";
