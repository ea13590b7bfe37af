/**
 * The only interface to the Rust addon: the gRPC edge, mailboxes between threads, the WAL, checksums and directory
 * locks.
 *
 * Thread: all JavaScript threads share one instance of the addon. Each export documents which threads may use it.
 *
 * Invariants: only bytes and numbers cross the boundary, in batches. Rust errors are mapped to error classes here.
 *
 *   const edge = startEdge({ listeners, methods, … }, () => wake());
 *   const length = inbox.receive((into) => edge.drain(into));      // InboxBuffer: receives pending calls
 *   for (calls.reset(inbox.bytes, length); calls.next();) …;       // CallBatchReader: reads them in place
 *   replies.message(callId, ReplyKind.MessageAndEnd, response);    // ReplyBatchWriter
 *   replyBatch(replies.bytes, replies.length);                     // from any thread
 *   const toApply = new Mailbox(capacityBytes);                    // on the other thread: Mailbox.attach(handle)
 */
export {
  auditCall,
  auditCounts,
  AuditKind,
  auditUser,
  closeAudit,
  type AuditedCall,
  type AuditField,
  type EdgeAudit,
} from "./audit.js";
export { BboltTreeWriter, type BboltTreeSize } from "./bbolt-tree.js";
export {
  CallBatchReader,
  CallFlag,
  CallKind,
  MetadataTag,
  callHeaderBytes,
  callRecord,
  cancelRecord,
  gatewayCallBit,
} from "./call-batch.js";
export { crc32c } from "./crc.js";
export {
  Edge,
  EdgeListenError,
  MethodKind,
  bulkReplyBatch,
  edgeCounters,
  edgeHandlingBounds,
  gatewaySubmit,
  pendingReplyBytes,
  replyBatch,
  startEdge,
  type ClientVersionCount,
  type EdgeAddress,
  type EdgeListener,
  type EdgeOptions,
  type NativeTlsConfig,
} from "./edge.js";
export {
  startLmdbCheck,
  entryChecksum,
  findLmdbError,
  findLmdbErrorOutsideRecords,
  openBucketSalvage,
  type SalvagedEntry,
  readLmdbPosition,
  decompressRecord,
  registerDictionary,
  loadRecords,
  newRecordPacker,
  uncompressedLength,
  stampEntries,
  type LoadedRecords,
  type RecordLoader,
} from "./lmdb.js";
export { InboxBuffer, inboxBytesUsual } from "./inbox-buffer.js";
export {
  allocateAfterEnd,
  dropMappedPages,
  holdForRemoval,
  removeLargeFile,
  writeBack,
  writeThrough,
} from "./large-files.js";
export { Mailbox, mailboxPrefixBytes } from "./mailbox.js";
export { collectGarbage, memoryLockOf, releaseHeap, releaseMemory, setV8Loading, type MemoryLock } from "./memory.js";
export {
  callIdsPerHttpThread,
  gatewayClients,
  httpThreadsMax,
  setGatewayMailbox,
  setGatewaySocket,
  gatewayResponseBytes,
  type ResponseBytes,
} from "./gateway.js";
export { verifyPassword, hashPassword, hashPasswordSync, passwordThreadsMax } from "./password.js";
export { PeerSockets, type PeerSocket, type PeerSocketListener } from "./peer-sockets.js";
export { RecordBuffer } from "./record-buffer.js";
export {
  noRecords,
  openRecordFile,
  majorPageFaults,
  RecordList,
  RecordReads,
  replyInOrder,
  type FieldOrder,
  type ReadReport,
  type RecordFile,
  type RecordSnapshot,
  type RecordSummary,
  type RevisionRange,
} from "./record-reads.js";
export { PartCode, ReplyBatchWriter, ReplyKind } from "./reply-batch.js";
export {
  allowsThreads,
  allowsUnixSockets,
  DirLock,
  exitNow,
  exitOnSignalsAsInit,
  forbiddenCalls,
  installCrashHandler,
  notifyServiceManager,
  pinSocketToFd,
  scheduleThisThreadAsBatch,
  scheduleWorkersAsBatch,
  sendDatagram,
  sharedLockSeconds,
  sizePools,
  usableCores,
  writeBounded,
} from "./system.js";
export { createLoopTimer, type LoopTimer } from "./timer.js";
export {
  systemRoots,
  tlsDialConfig,
  TlsSockets,
  type TlsDestination,
  type TlsDialConfig,
  type TlsRejected,
} from "./tls-sockets.js";
export {
  WalFlag,
  type WalRoom,
  createWalHandle,
  openWalHandle,
  walBuckets,
  walFlagLimit,
  walStatsNumbers,
  withWalErrors,
  type WalHandle,
  type WalHandleOptions,
  type WalRecovered,
} from "./wal.js";
export {
  WalAbsentError,
  WalCorruptError,
  WalError,
  WalExistsError,
  WalInvalidError,
  WalLockedError,
  walErrorOf,
} from "./wal-errors.js";
export { listenTcp, reserveTcp } from "./listen.js";
export { resolveHost } from "./names.js";
