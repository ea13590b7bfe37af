/**
 * A simple reference store that applies the committed entries in order. It provides the expected response to every
 * request and the state of every key at every revision. It shares no code with the server except the protobuf decoder.
 */
import {
  AlarmAction,
  decodeInternalRaftRequest,
  decodeTenantChangeRequest,
  RaftRequestFields,
  RequestField,
  type AlarmRequest,
  type Compare,
  type DeleteRangeResponse,
  type InternalRaftRequest,
  type KeyValue,
  type PutResponse,
  type RangeResponse,
  type RequestOp,
  type TenantChangeRequest,
  type TxnRequest,
  type TxnResponse,
} from "../../src/proto/index.js";
import { AuthOracle } from "./auth-oracle.js";

interface Stored {
  readonly value: string;
  readonly lease: bigint;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
}

export interface Listed extends Stored {
  readonly key: string;
}

/** A key's history: each state with the revision from which it applies. A null state means deleted. */
type KeyHistory = { readonly from: number; readonly stored: Stored | null }[];

const textOf = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");

/** Formats a key-value pair from a response as one line. */
export function describeKeyValue(kv: KeyValue): string {
  const { createRevision: create, modRevision: mod, version, lease } = kv;
  return describeStored(textOf(kv.key), { value: textOf(kv.value), create, mod, version, lease });
}

function describeStored(key: string, { value, create, mod, version, lease }: Stored): string {
  return `${key}=${value}@${create}/${mod}/${version}${lease === 0n ? "" : `~${lease}`}`;
}

export function describePut({ prevKv }: PutResponse): string {
  return `put(${prevKv === undefined ? "" : describeKeyValue(prevKv)})`;
}
export function describeDelete({ deleted, prevKvs }: DeleteRangeResponse): string {
  return `delete(${deleted}:${prevKvs.map(describeKeyValue).join()})`;
}
export function describeRange({ count, kvs }: RangeResponse): string {
  return `range(${count}:${kvs.map(describeKeyValue).join()})`;
}
export function describeTxn({ succeeded, responses }: TxnResponse): string {
  const parts = responses.map(({ response }) => {
    switch (response?.case) {
      case "responseRange":
        return describeRange(response.value);
      case "responsePut":
        return describePut(response.value);
      case "responseDeleteRange":
        return describeDelete(response.value);
      default:
        return "?";
    }
  });
  return `txn(${succeeded}:${parts.join()})`;
}

/** A change to a key, as a watcher should see it. */
export interface OracleEvent {
  readonly revision: number;
  readonly key: string;
  readonly isDelete: boolean;
  /** The formatted key after the change. `before` is the same before the change, or "" if the key did not exist. */
  readonly formatted: string;
  readonly before: string;
}

/** A lease, as determined by the committed entries. */
interface OracleLease {
  /** In seconds. */
  readonly ttl: number;
  /** Index of the entry that granted the lease. */
  readonly index: number;
  readonly keys: Set<string>;
}

/** Limits on the live keys and bytes under a prefix. 0 means unlimited. */
interface Quota {
  readonly keys: number;
  readonly bytes: number;
}

/** The keys and values that a request writes. */
type Puts = readonly { readonly key: Uint8Array; readonly value: Uint8Array }[];

/** Minimum TTL, in seconds. */
export const leaseTtlMin = 2;
/** The expected response text of a rejected request. */
export const rejectedText = "rejected";

export class Oracle {
  readonly #histories = new Map<string, KeyHistory>();
  /** The expected response and revision of each entry's request, by index. */
  readonly #responses = new Map<number, { readonly text: string; readonly revision: number }>();
  revision = 1;
  compactRevision = -1;
  /** Whether the cluster version is at least 3.6. Before that, members keep lease checkpoints only in memory. */
  storesLeaseCheckpoints = false;
  /** All changes, in order. */
  readonly events: OracleEvent[] = [];
  readonly leases = new Map<bigint, OracleLease>();
  readonly auth = new AuthOracle();
  /** The members whose NOSPACE alarm is active. */
  readonly noSpaceIds = new Set<bigint>();
  /** Called for each entry that raises an alarm. */
  alarmRaised: (alarm: AlarmRequest) => void = () => {};
  readonly #quotas = new Map<string, Quota>();
  readonly #limitedPrefixes = new Set<string>();
  readonly #fields = new RaftRequestFields();

  /** Applies the next committed entry. `memberIds` returns the members at that entry. */
  apply(index: number, data: Uint8Array, memberIds: () => readonly bigint[]): void {
    this.#fields.read(data, 0, data.length);
    const { field, start, end } = this.#fields;
    if (field === RequestField.TenantChange)
      return this.#changeTenants(decodeTenantChangeRequest(data, start, end), memberIds());
    const request = decodeInternalRaftRequest(data, 0, data.length);
    if (request.clusterVersionSet !== undefined)
      this.storesLeaseCheckpoints = !/^3\.[0-5]\./.test(request.clusterVersionSet.ver);
    const main = this.revision + 1;
    let text: string;
    this.auth.apply(index, request);
    if (request.alarm !== undefined) return this.#changeAlarm(request.alarm);
    if (this.#rejects(request)) text = rejectedText;
    else if (request.put !== undefined) {
      const { key, value, prevKv, lease } = request.put;
      if ((lease !== 0n && !this.leases.has(lease)) || this.#exceedsQuota([request.put])) text = rejectedText;
      else text = this.#put(textOf(key), { value: textOf(value), prevKv, lease }, main);
    } else if (request.deleteRange !== undefined) {
      text = this.#delete(textOf(request.deleteRange.key), main);
    } else if (request.txn !== undefined) {
      text = this.#txn(request.txn, main);
    } else if (request.leaseGrant !== undefined) {
      text = this.#grant(index, request.leaseGrant.ID, request.leaseGrant.TTL);
    } else if (request.leaseRevoke !== undefined) {
      text = this.#revoke(request.leaseRevoke.ID, main);
    } else if (request.compaction !== undefined) {
      text = this.#compact(request.compaction.revision);
    } else return;
    this.#responses.set(index, { text, revision: this.revision });
  }

  #changeAlarm(request: AlarmRequest): void {
    if (request.action !== AlarmAction.ACTIVATE) return void this.noSpaceIds.delete(request.memberID);
    this.noSpaceIds.add(request.memberID);
    this.alarmRaised(request);
  }

  /** Returns whether an alarm or a missing permission keeps the request from being applied. */
  #rejects(request: InternalRaftRequest): boolean {
    const { put, deleteRange, txn, leaseGrant } = request;
    // Each of the clients' proposed transactions has a put.
    if (this.noSpaceIds.size > 0 && (put ?? txn ?? leaseGrant) !== undefined) return true;
    return (put ?? deleteRange ?? txn) !== undefined && this.auth.denies(request);
  }

  /** Returns the expected response to the request in entry `index`. */
  expectedResponse(index: number): { readonly text: string; readonly revision: number } | undefined {
    return this.#responses.get(index);
  }

  /** Returns the expected result of a single-key range at `revision`. */
  rangeAt(key: string, revision: number): string {
    const shown = this.#describeAt(key, revision);
    return `range(${shown === "" ? 0 : 1}:${shown})`;
  }

  /** Returns the expected result of a range over all keys at the current revision. */
  all(): string {
    const shown = this.listAt(this.revision).map((listed) => describeStored(listed.key, listed));
    return `range(${shown.length}:${shown.join()})`;
  }

  /** Returns all keys that exist at a revision, in key order. */
  listAt(revision: number): Listed[] {
    return [...this.#histories.keys()].sort().flatMap((key) => {
      const stored = this.#at(key, revision);
      return stored === null ? [] : [{ ...stored, key }];
    });
  }

  #at(key: string, revision: number): Stored | null {
    return this.#histories.get(key)?.findLast(({ from }) => from <= revision)?.stored ?? null;
  }

  #describeAt(key: string, revision: number): string {
    const stored = this.#at(key, revision);
    return stored === null ? "" : describeStored(key, stored);
  }

  #set(key: string, from: number, stored: Stored | null): void {
    const before = this.#at(key, from);
    const formatted = stored === null ? `${key} deleted at ${from}` : describeStored(key, stored);
    this.events.push({
      revision: from,
      key,
      isDelete: stored === null,
      formatted,
      before: this.#describeAt(key, from),
    });
    if (before !== null) this.leases.get(before.lease)?.keys.delete(key);
    if (stored !== null) this.leases.get(stored.lease)?.keys.add(key);
    const history = this.#histories.get(key);
    if (history === undefined) this.#histories.set(key, [{ from, stored }]);
    else history.push({ from, stored });
    this.revision = from;
  }

  #put(
    key: string,
    { value, prevKv, lease }: { readonly value: string; readonly prevKv: boolean; readonly lease: bigint },
    main: number,
  ): string {
    const before = this.#at(key, main);
    const text = `put(${prevKv ? this.#describeAt(key, main) : ""})`;
    const create = before?.create ?? main;
    this.#set(key, main, { value, create, mod: main, version: (before?.version ?? 0) + 1, lease });
    return text;
  }

  #delete(key: string, main: number): string {
    const shown = this.#describeAt(key, main);
    if (shown === "") return "delete(0:)";
    this.#set(key, main, null);
    return `delete(1:${shown})`;
  }

  #grant(index: number, id: bigint, ttl: number): string {
    if (this.leases.has(id)) return rejectedText;
    const granted = Math.max(ttl, leaseTtlMin);
    this.leases.set(id, { ttl: granted, index, keys: new Set() });
    return `grant(${id}:${granted})`;
  }

  /** Revokes a lease. Its keys are deleted in one revision, in key order. */
  #revoke(id: bigint, main: number): string {
    const lease = this.leases.get(id);
    if (lease === undefined) return rejectedText;
    for (const key of [...lease.keys].sort()) this.#delete(key, main);
    this.leases.delete(id);
    return "revoke()";
  }

  #compact(revision: number): string {
    if (revision <= this.compactRevision || revision > this.revision) return rejectedText;
    this.compactRevision = revision;
    return "compact()";
  }

  #txn({ compare, success, failure }: TxnRequest, main: number): string {
    const succeeded = compare.every((each) => this.#holds(each));
    const ops = succeeded ? success : failure;
    const puts = ops.flatMap(({ request }) => (request?.case === "requestPut" ? [request.value] : []));
    if (this.#exceedsQuota(puts)) return rejectedText;
    const parts = ops.map((op) => this.#op(op, main));
    return `txn(${succeeded}:${parts.join()})`;
  }

  #changeTenants({ setting, remove, members: confirmedIds }: TenantChangeRequest, memberIds: readonly bigint[]): void {
    // The first setting needs the confirmation of every member, including one that was added after it was proposed.
    if (this.#quotas.size + this.#limitedPrefixes.size === 0 && memberIds.some((id) => !confirmedIds.includes(id)))
      return;
    if (setting?.rate !== undefined) this.#limitedPrefixes[remove ? "delete" : "add"](textOf(setting.rate.prefix));
    if (setting?.quota === undefined) return;
    const { prefix, keys, bytes } = setting.quota;
    if (remove) this.#quotas.delete(textOf(prefix));
    else this.#quotas.set(textOf(prefix), { keys, bytes });
  }

  /** Returns whether the puts would exceed the quota of any prefix. */
  #exceedsQuota(puts: Puts): boolean {
    const live = new Map<string, number>();
    for (const key of this.#histories.keys()) {
      const stored = this.#at(key, this.revision);
      if (stored !== null) live.set(key, key.length + stored.value.length);
    }
    const after = new Map(live);
    for (const { key, value } of puts) after.set(textOf(key), key.length + value.length);
    return [...this.#quotas].some(([prefix, quota]) => {
      const [before, now] = [live, after].map((keys) => usageOf(keys, prefix)) as [Quota, Quota];
      const isBeyond = (what: keyof Quota): boolean =>
        quota[what] > 0 && now[what] > before[what] && now[what] > quota[what];
      return isBeyond("keys") || isBeyond("bytes");
    });
  }

  /** Evaluates a comparison. The simulation's clients only compare for equality. */
  #holds({ key, targetUnion }: Compare): boolean {
    const stored = this.#at(textOf(key), this.revision);
    switch (targetUnion?.case) {
      case "value":
        return stored !== null && stored.value === textOf(targetUnion.value);
      case "modRevision":
        return (stored?.mod ?? 0) === targetUnion.value;
      case "version":
        return (stored?.version ?? 0) === targetUnion.value;
      default:
        throw new Error("oracle: unsupported comparison");
    }
  }

  #op({ request }: RequestOp, main: number): string {
    switch (request?.case) {
      case "requestPut":
        return this.#put(
          textOf(request.value.key),
          { value: textOf(request.value.value), prevKv: request.value.prevKv, lease: request.value.lease },
          main,
        );
      case "requestDeleteRange":
        return this.#delete(textOf(request.value.key), main);
      case "requestRange":
        return this.rangeAt(textOf(request.value.key), main);
      default:
        throw new Error("oracle: unsupported request in a transaction");
    }
  }
}

/** Returns the usage under `prefix`. `sizes` maps each key to the combined length of the key and its value. */
function usageOf(sizes: ReadonlyMap<string, number>, prefix: string): Quota {
  const under = [...sizes].filter(([key]) => key.startsWith(prefix));
  return { keys: under.length, bytes: under.reduce((sum, [, bytes]) => sum + bytes, 0) };
}
