/**
 * Protobuf messages as they are sent and stored, and a few plain types that the whole server shares.
 *
 * Thread: any.
 *
 * Invariants: decoding accepts and rejects the same input as Go's parser. The bytes fields of a decoded message are
 * views of the input. Field numbers that can appear in a Raft log or be sent to a peer never change.
 *
 * The codecs in gen/ are generated from the .proto files in this directory. Absent sub-messages and absent proto2
 * scalars are undefined. Other absent scalars are zero, and zeros are not encoded.
 *
 *   const bytes = encodePutRequest({ key, value });                // every field is optional
 *   const put = decodePutRequest(bytes, start, end);               // also newX, mergeX, sizeX, writeX, XDescriptor
 *   const text = validate(PutRequestDescriptor, bytes);            // undefined, or the error of Go's parser
 *   const response = await channel.invoke(kvRpc.Put, { key });     // each service has a table of typed methods
 *
 * Hot paths read requests in place with reusable reader objects, which do not allocate:
 *
 *   entry.read(bytes, start, end);                                 // RaftRequestFields: finds the entry's request
 *   if (entry.field === RequestField.Put) put.read(bytes, entry.start, entry.end);  // PutFields: offsets into bytes
 *
 * The raftpb messages have the prefix Raft (`RaftConfState`). The names without it are the plain types of
 * `raft-state.ts`.
 */
export * from "./gen/index.js";
export { canonicalize, isCanonical } from "./canonical.js";
export {
  type EnumDescriptor,
  type FieldDescriptor,
  type FieldType,
  type MessageDescriptor,
  type Method,
  type MethodDescriptor,
} from "./descriptor.js";
export { FieldCursor } from "./field-cursor.js";
export { CompactionFields, CompareFields, DeleteRangeFields, PutFields, RangeFields } from "./kv-requests.js";
export { isMembershipUpdate, readLegacyRequest, type LegacyRequest } from "./legacy-request.js";
export { RaftRequestFields, RequestField, RequestHeaderTag } from "./raft-request.js";
export { ConfChangeType, emptyConfState, type ConfState, type HardState, type SnapshotMark } from "./raft-state.js";
export { isMalformed, loggedRequest, requestText, setFields, txnKinds, txnOpBytes } from "./request-text.js";
export {
  readSnapshotFreshness,
  SnapshotFreshness,
  snapshotFreshnessRequest,
  snapshotFreshnessTag,
  staleSnapshotText,
} from "./snapshot-freshness.js";
export { comparison, createdAt, deleteOp, modifiedAt, putOp, rangeOp, rangesOf, type Operand } from "./txn-parts.js";
export { CursorStack, mergeVariants, nextField, OpKind, OpReader, TxnTag } from "./txn-walk.js";
export { MessageValidator, validate } from "./validate.js";
export {
  depthMax,
  emptyBytes,
  highOf,
  lowOf,
  skipBytes,
  skipField,
  skipVarint,
  invalidWireFormat,
  ProtoError,
  sizeDelimited,
  sizeVarint,
  sizeVarint64,
  WireReader,
  WireType,
  writeBytes,
  writeVarint,
  writeVarint64,
  writeVarintHalves,
} from "./wire.js";
