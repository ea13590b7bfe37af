/**
 * etcdutl: what is done to files while no server uses them.
 *
 * Main thread. Invariants: commands, flags, outputs and exit codes are those of etcd's own etcdutl; what is cut short
 * leaves nothing that could be taken for whole.
 *
 *   process.exit(await execute(etcdutl(), ["snapshot", "status", "backup.db"], process.env));
 */
export { etcdutl } from "./root.js";
