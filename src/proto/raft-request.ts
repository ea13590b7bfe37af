/**
 * Reads an InternalRaftRequest, the payload of a Raft entry, in place: it finds the request's type and the offsets of
 * its message. The field numbers are persisted and shared with etcd, so they must never change.
 */
import { FieldCursor } from "./field-cursor.js";

/** Field numbers of InternalRaftRequest: the header, and one for each request type. */
export const RequestField = {
  None: 0,
  Range: 3,
  Put: 4,
  DeleteRange: 5,
  Txn: 6,
  Compaction: 7,
  LeaseGrant: 8,
  LeaseRevoke: 9,
  Alarm: 10,
  LeaseCheckpoint: 11,
  Header: 100,
  AuthEnable: 1000,
  AuthDisable: 1011,
  Authenticate: 1012,
  AuthStatus: 1013,
  AuthUserAdd: 1100,
  AuthUserDelete: 1101,
  AuthUserGet: 1102,
  AuthUserChangePassword: 1103,
  AuthUserGrantRole: 1104,
  AuthUserRevokeRole: 1105,
  AuthUserList: 1106,
  AuthRoleList: 1107,
  AuthRoleAdd: 1200,
  AuthRoleDelete: 1201,
  AuthRoleGet: 1202,
  AuthRoleGrantPermission: 1203,
  AuthRoleRevokePermission: 1204,
  ClusterVersionSet: 1300,
  ClusterMemberAttrSet: 1301,
  DowngradeInfoSet: 1302,
  DowngradeVersionTest: 9900,
  /**
   * An etcd-ts extension that changes tenant settings (quotas and rate limits). In the entry it is preceded by an empty
   * LeaseCheckpoint field, so an etcd member applies the entry as a no-op.
   */
  TenantChange: 50000,
} as const;

/** Tags of RequestHeader's fields. */
export const RequestHeaderTag = { Id: 0x08, Username: 0x12, AuthRevision: 0x18 } as const;

/** Tag of field 1, in which etcd before 3.0 stored the request ID instead of in a header. */
const idTag = 0x08;
/** A v2 store request, which is a different message type, has its method in this field. */
const legacyField = 2;

export class RaftRequestFields {
  readonly #cursor = new FieldCursor();
  /**
   * The InternalRaftRequest field that holds the request, and so gives its type (see `RequestField`), or 0 if none was
   * found.
   */
  field = 0;
  /** Start and end offsets of the encoded request, such as a PutRequest, in the input. */
  start = 0;
  end = 0;
  /** Whether the entry has a request ID, either in field 1 or in a header. */
  hasId = false;
  /** Start and end offsets of the encoded RequestHeader in the input. They are equal if there is none. */
  headerStart = 0;
  headerEnd = 0;
  /** Whether the entry is a v2 store request instead of an InternalRaftRequest. See `readLegacyRequest`. */
  isLegacy = false;

  read(bytes: Uint8Array, start: number, end: number): void {
    this.field = RequestField.None;
    this.hasId = false;
    this.isLegacy = false;
    this.headerStart = this.headerEnd = start;
    const cursor = this.#cursor;
    cursor.reset(bytes, start, end);
    while (cursor.next()) {
      const field = cursor.tag >>> 3;
      if (field === RequestField.Header) {
        this.hasId = true;
        this.headerStart = cursor.start;
        this.headerEnd = cursor.end;
      } else if (cursor.tag === idTag) this.hasId = true;
      else if ((cursor.tag & 7) === 2) {
        this.field = field;
        this.start = cursor.start;
        this.end = cursor.end;
        if (field === legacyField) this.isLegacy = true;
      }
    }
  }
}
