/**
 * The protocol: messages as they travel and are stored, and the few plain types that all of the server shares.
 *
 * Any thread. Invariants: what is read is what Go's parser reads, and what it refuses is refused; a decoded message's
 * bytes are views of the bytes it was read from; what a log or a peer may hold keeps its numbers for ever.
 *
 * Codecs, generated from the .proto files beside this one into gen/. Absent sub-messages and absent proto2 scalars are
 * undefined; other absent scalars are zero, and zeros are not written:
 *
 *   const bytes = encodePutRequest({ key, value });                // any field may be left out
 *   const put = decodePutRequest(bytes, start, end);               // also newX, mergeX, sizeX, writeX, XDescriptor
 *   const text = validate(PutRequestDescriptor, bytes);            // undefined, or why Go's parser refuses it
 *
 * On the hot path requests are read in place, by objects that are used again, and no object is made:
 *
 *   entry.read(bytes, start, end);                                 // RaftRequestFields: what an entry asks for
 *   if (entry.field === RequestField.Put) put.read(bytes, entry.start, entry.end);  // PutFields: offsets into bytes
 *
 * Raft's own messages have Raft before their names (RaftConfState); without it they are plain data (`raft-state.ts`).
 */
export * from "./gen/index.js";
export {
  type EnumDescriptor,
  type FieldDescriptor,
  type FieldType,
  type MessageDescriptor,
  type MethodDescriptor,
} from "./descriptor.js";
export { FieldCursor } from "./field-cursor.js";
export { CompactionFields, CompareFields, DeleteRangeFields, PutFields, RangeFields } from "./kv-requests.js";
export { isMembershipUpdate, readLegacyRequest, type LegacyRequest } from "./legacy-request.js";
export { RaftRequestFields, RequestField, RequestHeaderTag } from "./raft-request.js";
export { ConfChangeType, emptyConfState, type ConfState, type HardState, type SnapshotMark } from "./raft-state.js";
export { isMalformed, loggedRequest, requestText, setFields, txnKinds, txnOpBytes } from "./request-text.js";
export { CursorStack, mergeVariants, nextField, OpKind, OpReader, TxnTag } from "./txn-walk.js";
export { validate, validatedDepth } from "./validate.js";
export {
  depthMax,
  emptyBytes,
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
} from "./wire.js";
