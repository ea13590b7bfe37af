/**
 * A slow and obvious store, fed with the committed entries in their order: what every request must have been answered,
 * and what every key was at every revision. It shares no code with the server but the protobuf decoder.
 */
import {
  decodeInternalRaftRequest,
  decodeTenantChangeRequest,
  RaftRequestFields,
  RequestField,
  type Compare,
  type DeleteRangeResponse,
  type KeyValue,
  type PutResponse,
  type RangeResponse,
  type RequestOp,
  type TenantChangeRequest,
  type TxnRequest,
  type TxnResponse,
} from "../../src/proto/index.js";

interface Stored {
  readonly value: string;
  readonly lease: bigint;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
}

/** A key's states, by the revision from which each holds; null: deleted. */
type KeyHistory = { readonly from: number; readonly stored: Stored | null }[];

const textOf = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");

/** A key as an answer shows it, in one line. */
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

/** A change of a key, as watchers are told of it. */
export interface OracleEvent {
  readonly revision: number;
  readonly key: string;
  readonly isDelete: boolean;
  /** The key after the change, in one line; and before it, "" when it was not there. */
  readonly formatted: string;
  readonly before: string;
}

/** A lease, as the log has made it. */
interface OracleLease {
  /** Seconds. */
  readonly ttl: number;
  /** Of the entry that granted it. */
  readonly index: number;
  readonly keys: Set<string>;
}

/** How much may live under a prefix; 0: as much as wants to. */
interface Quota {
  readonly keys: number;
  readonly bytes: number;
}

/** What a request puts. */
type Puts = readonly { readonly key: Uint8Array; readonly value: Uint8Array }[];

/** The shortest TTL, in seconds. */
const leaseTtlMin = 2;
/** What a refused request is answered. */
export const rejectedText = "rejected";

export class Oracle {
  readonly #histories = new Map<string, KeyHistory>();
  /** By index: what the entry's request is answered, and at which revision. */
  readonly #responses = new Map<number, { readonly text: string; readonly revision: number }>();
  revision = 1;
  compactRevision = -1;
  /** All changes, in order. */
  readonly events: OracleEvent[] = [];
  readonly leases = new Map<bigint, OracleLease>();
  readonly #quotas = new Map<string, Quota>();
  readonly #fields = new RaftRequestFields();

  /** Takes the next committed entry's data. */
  apply(index: number, data: Uint8Array): void {
    this.#fields.read(data, 0, data.length);
    const { field, start, end } = this.#fields;
    if (field === RequestField.TenantChange) return this.#changeTenants(decodeTenantChangeRequest(data, start, end));
    const request = decodeInternalRaftRequest(data, 0, data.length);
    const main = this.revision + 1;
    let text: string;
    if (request.put !== undefined) {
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

  /** What the request of entry `index` must be answered. */
  expectedResponse(index: number): { readonly text: string; readonly revision: number } | undefined {
    return this.#responses.get(index);
  }

  /** What a range of one key must show at a revision. */
  rangeAt(key: string, revision: number): string {
    const shown = this.#describeAt(key, revision);
    return `range(${shown === "" ? 0 : 1}:${shown})`;
  }

  /** What a range of all keys must show now. */
  all(): string {
    const shown = [...this.#histories.keys()].sort().map((key) => this.#describeAt(key, this.revision));
    const there = shown.filter((each) => each !== "");
    return `range(${there.length}:${there.join()})`;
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

  /** A lease's keys go in one revision, in the order of their names. */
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

  #changeTenants({ setting, remove }: TenantChangeRequest): void {
    if (setting?.quota === undefined) return;
    const { prefix, keys, bytes } = setting.quota;
    if (remove) this.#quotas.delete(textOf(prefix));
    else this.#quotas.set(textOf(prefix), { keys, bytes });
  }

  /** The puts would take some prefix beyond its quota. */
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

  /** Only equality is asked for here. */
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

/** `sizes`: bytes of each key and its value. */
function usageOf(sizes: ReadonlyMap<string, number>, prefix: string): Quota {
  const under = [...sizes].filter(([key]) => key.startsWith(prefix));
  return { keys: under.length, bytes: under.reduce((sum, [, bytes]) => sum + bytes, 0) };
}
