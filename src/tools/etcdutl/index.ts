/**
 * etcdutl, the tool for offline operations on snapshots, backups and the data directories of stopped members.
 *
 * Runs on the main thread. Invariants: commands, flags, output and exit codes match etcd's etcdutl, and an interrupted
 * command leaves no partial result that could be mistaken for a complete one.
 *
 *   process.exit(await execute(etcdutl(), ["snapshot", "status", "backup.db"], process.env));
 */
export { etcdutl } from "./root.js";
