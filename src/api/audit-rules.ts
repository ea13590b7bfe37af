/**
 * The rules of the audit log (docs/security.md#audit-log): which methods and keys are audited, and which fields of a request are
 * logged. A field that is not listed here, such as a value or a password, is never logged.
 */
import type { Rotation } from "../platform/base/index.js";
import { readRotation, type Config } from "../platform/config/index.js";
import { AuditKind, type AuditField, type EdgeAudit } from "../platform/native/index.js";
import type { FieldDescriptor, MessageDescriptor, MethodDescriptor } from "../proto/index.js";

/** Numbers that etcd's tools print in hexadecimal. */
const ids: ReadonlySet<string> = new Set(["lease", "ID", "targetID", "memberID"]);

const loggedFields: ReadonlySet<string> = new Set([
  ...ids,
  "key",
  "range_end",
  "revision",
  "start_revision",
  "TTL",
  "name",
  "user",
  "role",
  "perm",
  "permType",
  "peerURLs",
  "isLearner",
  "action",
  "alarm",
  "version",
  "watch_id",
  "leader",
  "compare",
  "success",
  "failure",
  "create_request",
  "cancel_request",
  "request_range",
  "request_put",
  "request_delete_range",
  "request_txn",
  "options",
  "no_password",
  // Tenants/Change
  "setting",
  "remove",
  "quota",
  "rate",
  "inclusion",
  "anonymous",
  "prefix",
  "keys",
  "bytes",
  "per_second",
  "included",
]);

/** Returns null if the audit log is off. Throws if --audit-methods names an unknown method. */
export function auditRules(config: Config, methods: readonly MethodDescriptor[]): EdgeAudit | null {
  const { auditLog: path, auditMethods, auditPrefixes } = config;
  if (path === "") return null;
  const nameOf = ({ path: full }: MethodDescriptor): string => full.replace(/^\/(?:\w+\.)*/, "");
  const matches = (pattern: string, name: string): boolean =>
    pattern.endsWith("/*") ? name.startsWith(pattern.slice(0, -1)) : pattern === name;
  const unknown = auditMethods.find((pattern) => !methods.some((method) => matches(pattern, nameOf(method))));
  if (unknown !== undefined)
    throw new Error(`--audit-methods: there is no method ${JSON.stringify(unknown)}; examples: KV/Put, Auth/*`);
  const shapes = new Shapes();
  return {
    path,
    bytesMax: auditRotation(config).bytesMax,
    methods: methods.map((method) => {
      const name = nameOf(method);
      const isAudited = auditMethods.length === 0 || auditMethods.some((pattern) => matches(pattern, name));
      return isAudited ? { name, shape: shapes.of(method.request) } : null;
    }),
    shapes: shapes.all,
    prefixes: auditPrefixes.map((prefix) => Buffer.from(prefix)),
  };
}

/** Returns when the file is rotated, and which rotated files are kept. */
export function auditRotation({ auditRotationConfigJson }: Config): Rotation {
  return readRotation(auditRotationConfigJson);
}

/** The logged fields of each message type. Types refer to each other by index, because they form cycles. */
class Shapes {
  readonly all: AuditField[][] = [];
  readonly #indexes = new Map<MessageDescriptor, number>();

  of(message: MessageDescriptor): number {
    const known = this.#indexes.get(message);
    if (known !== undefined) return known;
    const index = this.all.length;
    const parts: AuditField[] = [];
    this.#indexes.set(message, index);
    this.all.push(parts);
    for (const field of message.fields) if (loggedFields.has(field.name)) parts.push(this.#partOf(field));
    return index;
  }

  #partOf(field: FieldDescriptor): AuditField {
    const { number, name, message } = field;
    return { number, name, kind: kindOf(field), shape: message === undefined ? 0 : this.of(message) };
  }
}

function kindOf({ name, type, repeated }: FieldDescriptor): AuditKind {
  if (type === "message") return repeated ? AuditKind.Messages : AuditKind.Message;
  if (type === "string" || type === "bytes") return repeated ? AuditKind.Texts : AuditKind.Text;
  return ids.has(name) ? AuditKind.Id : AuditKind.Number;
}
