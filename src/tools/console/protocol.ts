/**
 * The calls between the page and the console's server. Each is a POST of JSON to /api/NAME. Keys are the lossless strings
 * of the client library, and IDs are hexadecimal. This file has no imports, because both sides compile it.
 */

export interface Calls {
  settings(request: object): Settings;
  /** With `thorough`, also compares hashes and sizes prefixes, for which members read their whole databases. */
  overview(request: { thorough?: boolean }): Overview;
  clients(request: object): Clients;
  children(request: { prefix: string; start?: string | undefined }): ChildPage;
  sizes(request: { prefix: string }): Sizes;
  search(request: { text: string; cursor?: SearchCursor | undefined }): SearchPage;
  /** Returns null if the key does not exist. `fold` replaces managedFields with a note. */
  value(
    request: ValueRequest & { view?: View | undefined; offset?: number | undefined; fold?: boolean },
  ): ValuePage | null;
  /** Returns the exact bytes, for editing or saving them. */
  source(request: ValueRequest): Source & { modRevision: number; lease: string | null };
  history(request: { key: string; revision?: number | undefined }): History;
  /** Compares the values at two revisions. Without `from`, the old side is empty. `to` defaults to the latest. */
  diff(request: { key: string; from?: number | undefined; to?: number | undefined; reveal?: boolean }): Diff;
  leases(request: { offset: number }): { total: number; pageSize: number; leases: Lease[] };
  lease(request: { id: string }): Lease | null;
  access(request: object): Access;
  revision(request: object): { revision: number };
  countPrefix(request: { prefix: string }): { keys: number; revision: number };
  /** `expected` is the key's modification revision, or 0 if it must not exist. An absent key gets `lease`, if that exists. */
  put(request: { key: string; expected: number; lease?: string | undefined } & Source): WriteResult;
  revert(request: { key: string; expected: number; revision: number }): WriteResult;
  delete(request: { key: string; expected: number }): WriteResult;
  /** Takes the request of a put, revert or delete whose response was lost. */
  outcome(request: { key: string; expected: number; revision?: number } & Partial<Source>): Outcome;
  /** Fails with a conflict if any key under the prefix was written after `revision`. */
  deletePrefix(request: { prefix: string; revision: number }): { ok: boolean; deleted: number; revision: number };
  /**
   * Only previews, unless `previewedAt` is the `revision` that a preview has returned. A plan with `warnings` is
   * applied only if it `isConfirmed`.
   */
  revertPrefix(request: {
    prefix: string;
    revision: number;
    onlyMissing: boolean;
    includeLeased?: boolean;
    previewedAt?: number;
    isConfirmed?: boolean;
  }): Record<"created" | "changed" | "deleted" | "untouched" | "skipped" | "revision", number> & {
    skippedKeys: { key: string; reason: "conflict" | "leased" | "lease-ended" | "too-large" }[];
    warnings: string[];
  };
  compact(request: { revision: number }): object;
  /** Takes the request of a compaction whose response was lost. */
  compactOutcome(request: { revision: number }): { isApplied: boolean };
}

export type RequestOf<Name extends keyof Calls> = Parameters<Calls[Name]>[0];
export type ResponseOf<Name extends keyof Calls> = ReturnType<Calls[Name]>;

/** The body of every response whose status is not 200. */
export interface Failure {
  readonly kind: "token" | "invalid" | "denied" | "unavailable" | "outcome-unknown" | "compacted" | "other";
  readonly message: string;
}

export interface Settings {
  readonly endpoints: readonly string[];
  readonly user: string | null;
  readonly allowWrites: boolean;
  readonly separator: string;
}

export interface Overview {
  readonly nowMs: number;
  readonly clusterId: string | null;
  /** "unknown" means that a member responds, but that the check failed for another reason, such as permissions. */
  readonly quorum: "held" | "lost" | "unreachable" | "unknown";
  readonly revision: number;
  readonly members: readonly MemberRow[];
  readonly alarms: readonly { readonly type: string; readonly member: string }[];
  /** The certificate that expires first. */
  readonly certificate: { readonly source: string; readonly expiresMs: number } | null;
  /** The newest restorable point, or null if it is unknown. */
  readonly backupMs: number | null;
  readonly findings: readonly Finding[];
  readonly passed: readonly string[];
  readonly skipped: readonly { readonly name: string; readonly reason: string }[];
  readonly samples: readonly Sample[];
  readonly budgets: { readonly latencyMs: number; readonly fsyncMs: number };
}

export interface MemberRow {
  readonly id: string | null;
  readonly name: string;
  readonly endpoint: string;
  readonly isLearner: boolean;
  readonly error: string | null;
  /** The program and its release, such as "etcd-ts 0.1.0". Null if the metrics are unavailable. */
  readonly server: string | null;
  /** The names of the member that is replacing this one, and of the one that this one is replacing. */
  readonly replacedBy: string | null;
  readonly replaces: string | null;
  /** Why the member sends its clients to the other members, or null. */
  readonly withdrawal: string | null;
  readonly isQuarantined: boolean;
  /** Whether other members are connected to it. */
  readonly isSeenByPeers: boolean;
  readonly status: {
    readonly isLeader: boolean;
    readonly version: string;
    readonly term: number;
    readonly lag: number | null;
    readonly dbBytes: number;
    readonly dbBytesInUse: number;
    readonly quotaBytes: number | null;
  } | null;
}

export interface LoadRow {
  readonly name: string;
  readonly amountText: string;
  readonly share: number;
  /** The prefix that accounts for most of a client's amount, or "". */
  readonly prefix: string;
}

export interface Clients {
  readonly tables: readonly {
    readonly title: string;
    readonly clients: readonly LoadRow[];
    readonly prefixes: readonly LoadRow[];
    readonly keys: readonly LoadRow[];
  }[];
  readonly certificates: readonly { readonly name: string; readonly address: string; readonly expiresMs: number }[];
  /** The members whose load is unknown, with the reasons. */
  readonly gaps: readonly string[];
}

interface Finding {
  readonly id: string;
  readonly severity: "critical" | "warning" | "info";
  readonly summary: string;
  readonly evidence: readonly string[];
  readonly fix: string;
}

/** One point of the charts. Null means that nothing was measured. */
export interface Sample {
  readonly timeMs: number;
  readonly readsPerSecond: number | null;
  readonly writesPerSecond: number | null;
  /** The rest is by member name. Times are 99th percentiles. */
  readonly members: Readonly<Record<string, Readonly<Record<"latencyMs" | "fsyncMs" | "dbBytes", number | null>>>>;
}

export interface Child {
  /** A whole key, or the whole prefix of a group. */
  readonly name: string;
  readonly isGroup: boolean;
  readonly keys: number;
  readonly bytes: number;
  readonly oldBytes: number;
  readonly isEstimate: boolean;
}

export interface ChildPage {
  readonly children: readonly Child[];
  readonly next: string | null;
  readonly caveats: readonly string[];
}

export type Totals = Pick<Child, "keys" | "bytes" | "oldBytes">;

export interface Sizes {
  /** The parent of `children`. It is below the requested prefix if that has only one child. */
  readonly parent: string;
  readonly total: Totals;
  /** The largest children, and the sum of the others. */
  readonly children: readonly Child[];
  readonly rest: Totals;
  /** The largest keys at any depth. Empty if all children are keys. */
  readonly largestKeys: readonly Child[];
  /** A sentence that accounts for the rest of the database. */
  readonly remainder: string;
  readonly hasHistory: boolean;
  readonly caveats: readonly string[];
}

/** A search lists the keys that begin with the text, and then those that contain it elsewhere. */
export interface SearchCursor {
  readonly phase: "prefix" | "substring";
  readonly start: string;
}

export interface SearchPage {
  readonly keys: readonly string[];
  readonly scanned: number;
  readonly next: SearchCursor | null;
  /** Whether the user may not read all keys, so that only those that begin with the text were found. */
  readonly isRestricted: boolean;
}

interface ValueRequest {
  key: string;
  revision?: number | undefined;
  reveal?: boolean;
}

export type View = "yaml" | "json" | "text" | "hex";

export interface Version {
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: string | null;
  readonly bytes: number;
}

export interface ValuePage extends Version {
  /** Such as "JSON" or "apps/v1 Deployment". */
  readonly format: string;
  readonly note: string | null;
  readonly isSecret: boolean;
  readonly hasManagedFields: boolean;
  /** Empty for a masked secret that has no structure. */
  readonly views: readonly View[];
  readonly view: View | null;
  readonly content: string;
  readonly firstLine: number;
  /** The `offset` of the next page. */
  readonly next: number | null;
}

/** A value in a form that survives a text field. "crlf" is text whose line breaks are stored as CR LF. */
export interface Source {
  readonly encoding: "text" | "crlf" | "hex";
  readonly content: string;
}

export interface History {
  /** Newest first. */
  readonly versions: readonly Version[];
  /** What precedes the last of them. */
  readonly end: "more" | "created" | "compacted";
}

export interface Diff {
  /** Each line begins with "+", "-", " " or, for a remark such as the start of a hunk, "@". */
  readonly lines: readonly string[];
  readonly isSecret: boolean;
  readonly note: string | null;
}

/** One line of the response of /api/changes, which is a stream. Its request is `{ prefix }`. */
export interface ChangeBatch {
  readonly changes: readonly Change[];
  /** Number of earlier changes since the last batch that are left out. */
  readonly skipped: number;
  readonly failure?: Failure;
}

export interface Change {
  readonly timeMs: number;
  readonly type: "create" | "update" | "delete";
  readonly key: string;
  readonly revision: number;
  readonly bytes: number;
  readonly preview: string;
}

export interface Lease {
  readonly id: string;
  readonly ttl: number;
  readonly grantedTtl: number;
  readonly keyCount: number;
  /** The first of its keys. */
  readonly keys: readonly string[];
}

/** A list that the user may not be permitted to read. `rows` is cut off at a limit. */
export type Section<Row> = { readonly rows: readonly Row[]; readonly total: number } | { readonly failure: Failure };

export interface Access {
  readonly isAuthEnabled: boolean | null;
  readonly users: Section<{ readonly name: string; readonly roles: readonly string[] }>;
  readonly roles: Section<{ readonly name: string; readonly permissions: readonly Grant[] }>;
  /** Null if the server has no tenant settings. */
  readonly tenants: Section<TenantRow> | null;
}

export interface Grant {
  readonly access: string;
  readonly keys: string;
}

export type TenantRow =
  | {
      readonly type: "quota";
      readonly prefix: string;
      readonly keys?: number | undefined;
      readonly bytes?: number | undefined;
      readonly used?: { readonly keys: number; readonly bytes: number };
    }
  | { readonly type: "prefixRate"; readonly prefix: string; readonly perSecond: number }
  | { readonly type: "userRate"; readonly user: string; readonly perSecond: number }
  | { readonly type: "roleInclusion"; readonly role: string; readonly included: string }
  | { readonly type: "anonymousRole"; readonly role: string };

export interface WriteResult {
  readonly ok: boolean;
  /** The revision of the write or, after a conflict, the key's modification revision, which is 0 if it is absent. */
  readonly revision: number;
  /** The lease with which the value was written or, after a conflict, with which it would be. */
  readonly lease: string | null;
}

export interface Outcome {
  /** An "unchanged" key may still get the write. It never will once another write has "superseded" the expected one. */
  readonly state: "applied" | "unchanged" | "superseded" | "unknown";
  /** The revision of an applied write, or else the key's modification revision. It is 0 if the key is absent. */
  readonly revision: number;
}
