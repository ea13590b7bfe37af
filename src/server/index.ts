/**
 * The server side of one member: Raft's host, proposals and the calls that wait for them, linearizable reads, and
 * the data directory. `EtcdServer.start` assembles a member on the ports that it is given, which are
 * the operating system's in `startServer`, and models in the simulation.
 *
 * Thread: main.
 *
 * Invariants: a write is acknowledged only after its entry is committed and durable on this member; an unrecoverable
 * error makes the process exit; an acknowledged write is never lost.
 */
export { checkHost } from "./bootstrap/host-check.js";
export { BackupStateBuilder, type ReplayListener } from "./backup/apply-log.js";
export {
  BootstrapError,
  encodeLogMetadata,
  ReplayedLog,
  type MemberIdentity,
  type NewMember,
} from "./bootstrap/bootstrap.js";
export { compareSamples } from "./divergence/samples.js";
export { DataDirError, LogLossError } from "./disk/data-access.js";
export { convertInPlace, convertInto, type Conversion } from "./offline/conversion.js";
export type { Converted } from "./offline/converted.js";
export { pairIdBytes } from "./disk/data-dir.js";
export { checkDataDirComplete, checkNotUnfinished } from "./disk/directory-checks.js";
export { checkLegacyNotOverwritten } from "./disk/legacy-layout.js";
export { locateDatabase, memberPaths, type DataDirs, type MemberPaths } from "./disk/member-paths.js";
export type { StateFiles } from "./disk/state-files.js";
export { RestoreError } from "./disk/new-data-dir.js";
export { prepareDataDir } from "./bootstrap/prepare-data-dir.js";
export { restoreMember, type SnapshotSource } from "./recovery/restore.js";
export { lockStoppedMember, readMemberLog } from "./offline/stopped-member.js";
export { salvageSnapshot } from "./recovery/salvage.js";
export { boltCopyOf } from "./offline/to-etcd.js";
export { pendingSnapshotOf, verifyWalMatchesBackend } from "./recovery/wal-backend-check.js";
export { Start } from "./bootstrap/start.js";
export { HistoryFile } from "./divergence/history-file.js";
export type { JoinPorts, SnapshotDownloads } from "./recovery/ports.js";
export { recoveryFrom } from "./recovery/recovery-policy.js";
export { restoreFromPeer } from "./recovery/repair.js";
export { EtcdServer } from "./member/etcd-server.js";
export type { ConfChangeDone, ConfChangeOutcome } from "./cluster/conf-changes.js";
export type { MemberCore, AuthListener } from "./member/member-core.js";
export { startServer } from "./member/start-server.js";
export { systemClock, type CancelTimer, type MemberClock } from "./member/clock.js";
export type { MemberPorts, MemberStorage, StorageHooks } from "./member/ports.js";
export { ApplyClient } from "./requests/apply-client.js";
export { applySettings, type ApplyWorker, type ApplyWorkerListener } from "./requests/apply-worker.js";
export type { MemberLimits } from "./member/member-dependencies.js";
export { addServerMetrics } from "./member/metrics.js";
export { InternalOp, Permission, type RenewalCheck } from "../apply/index.js";
export { anonymousCaller, type Callers, invalidTokenCaller } from "./requests/callers.js";
export type { OpenSnapshot } from "./raft/snapshot-sender.js";
export { raftStatusOf } from "./raft/raft-status.js";
export { Defragmentations, type DefragmentListener } from "./maintenance/defragmentations.js";
export { Replies, type ErrorSink } from "./requests/replies.js";
export type { LeaseListener } from "./leases/lease-keeper.js";
export { ReadIndexQueue } from "./requests/read-index.js";
export { requestTimeoutMs } from "./requests/requests.js";
export { readRootPassword, requireAuth } from "./bootstrap/require-auth.js";
export { hasWithdrawn } from "./withdrawal/health.js";
export type { ApplyHandler } from "../apply/index.js";
