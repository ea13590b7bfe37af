/**
 * Bindings of the audit log (`native/core/src/audit/`). The edge reports gRPC calls itself; the JSON gateway reports its
 * calls through `auditCall`. Thread: any.
 */
import { addon } from "./addon.js";

/** The type of a logged field. `Texts` and `Messages` are repeated fields. */
export const AuditKind = { Text: 0, Number: 1, Id: 2, Message: 3, Texts: 4, Messages: 5 } as const;
export type AuditKind = (typeof AuditKind)[keyof typeof AuditKind];

/** A logged field of a request. */
export interface AuditField {
  readonly number: number;
  readonly name: string;
  readonly kind: AuditKind;
  /** For a message field, the index of its field list in `EdgeAudit.shapes`. */
  readonly shape: number;
}

export interface EdgeAudit {
  /** A path, `stdout`, `-` or `stderr`. */
  readonly path: string;
  /** Size at which a regular file is rotated. */
  readonly bytesMax: number;
  /** By method index; null if the method is not audited. */
  readonly methods: readonly ({ readonly name: string; readonly shape: number } | null)[];
  readonly shapes: readonly (readonly AuditField[])[];
  /** If not empty, a request with keys is audited only if it touches one of these prefixes. */
  readonly prefixes: readonly Uint8Array[];
}

/** A finished call of the JSON gateway, or one message of its streams. */
export interface AuditedCall {
  readonly method: number;
  /** The client's address, as "ip:port". */
  readonly remote: string;
  /** The auth token, or empty if the call has none. */
  readonly token: Uint8Array;
  /** Null if the request could not be read. */
  readonly request: Uint8Array | null;
  /** gRPC status. Null for a message of a stream. */
  readonly code: number | null;
  /** Revision in the response, or 0. */
  readonly revision: number;
  readonly microseconds: number;
}

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  auditCall(call: AuditedCall): void;
  auditUser(token: Uint8Array, name: string): void;
  auditCounts(): [written: number, dropped: number];
  closeAudit(timeoutMs: number): void;
};

/** Queues the call's audit log line, unless the filters exclude it. */
export const auditCall: (call: AuditedCall) => void = native.auditCall;
/** Records the user that a token belongs to, for lines written from now on. */
export const auditUser: (token: Uint8Array, name: string) => void = native.auditUser;
/** Returns the numbers of lines written and dropped since the start. */
export const auditCounts: () => [written: number, dropped: number] = native.auditCounts;
/** Blocks for up to `timeoutMs` until the queued lines are written. The rest count as dropped. */
export const closeAudit: (timeoutMs: number) => void = native.closeAudit;
