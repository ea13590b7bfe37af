/**
 * etcdutl, the tool for offline operations on snapshots, backups and the data directories of stopped members,
 * and for checking a disk before deployment.
 *
 * Runs on the main thread. Invariants: commands, flags, output and exit codes match etcd's etcdutl, and an interrupted
 * command leaves no partial result that could be mistaken for a complete one.
 *
 *   process.exit(await execute(etcdutl(), ["snapshot", "status", "backup.db"], process.env));
 */
export type { DiskCheckReport } from "./disk-check/index.js";
export { etcdutl } from "./root.js";
