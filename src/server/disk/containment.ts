/**
 * Implements --contain-growth: rejects puts under the prefixes that `GrowthMonitor` finds responsible for filling the
 * quota, until there is room again. They are rejected before they are proposed, so etcd members are unaffected.
 *
 * Thread: main.
 */
import { readFileSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { bytesOfLatin1, isSpecific, sharedLength, withoutCounter, type DatabaseSizes } from "../../apply/index.js";
import { PrefixMap, quoteBytes, type Logger } from "../../platform/base/index.js";
import type { Registry, Value } from "../../platform/metrics/index.js";
import { containedPrefixError, type EtcdError } from "../../proto/errors/index.js";
import { FieldCursor, OpKind, OpReader, PutFields, RequestField, TxnTag } from "../../proto/index.js";
import type { ApplyClient } from "../requests/apply-client.js";

/** A restriction ends when the free space has grown by this factor. */
const releaseFactor = 1.5;
/** The share of the quota that must be free for that in any case. */
const releaseShareMin = 0.02;
/** A prefix counts as empty if it holds no more than this share of that space. */
const emptyShare = 0.1;
const restrictionsMax = 16;

interface ContainmentOptions {
  readonly quotaBytes: number;
  /** The file that keeps the restrictions across a restart, after which the recent growth is unknown. */
  readonly path: string;
  readonly apply: Pick<ApplyClient, "flush" | "sizes">;
  readonly registry: Registry;
  readonly logger: Logger;
}

interface Restriction {
  /** One character per byte. */
  readonly prefix: string;
  /** The restriction ends when this much of the quota is free. */
  readonly releaseBytes: number;
}

const quoted = (prefix: string): string => quoteBytes(bytesOfLatin1(prefix));
const labelOf = (prefix: string): string => quoted(prefix).slice(1, -1);

export class Containment {
  readonly #options: ContainmentOptions;
  readonly #rejected: Value;
  readonly #put = new PutFields();
  readonly #emptiedRevisions = new WeakMap<Restriction, number>();
  #restrictions: readonly Restriction[] = [];
  #saved: readonly Restriction[];
  #errors = new PrefixMap<EtcdError>([]);
  #isChecking = false;

  constructor(options: ContainmentOptions) {
    const { registry, path } = options;
    this.#options = options;
    this.#saved = readRestrictions(path);
    this.#replace(this.#saved);
    this.#rejected = registry.counter("etcd_contained_requests_total");
    const contained = registry.gaugeVector("etcd_contained_prefix");
    registry.onCollect(() => {
      contained.clear();
      for (const { prefix } of this.#restrictions) contained.with({ prefix: labelOf(prefix) }).set(1);
    });
  }

  /** Called when `found` is responsible for the growth that has left only `freeBytes`. */
  restrict(found: string, freeBytes: number): void {
    if (this.#restrictions.some(({ prefix }) => found.startsWith(prefix))) return;
    const prefix = this.#restrictions.reduce((widest, other) => seriesOf(widest, other.prefix) ?? widest, found);
    const others = this.#restrictions.filter((other) => !other.prefix.startsWith(prefix));
    const releaseBytes = Math.ceil(Math.max(releaseFactor * freeBytes, releaseShareMin * this.#options.quotaBytes));
    if (others.length < restrictionsMax) this.#replace([...others, { prefix, releaseBytes }]);
  }

  /**
   * Returns the error for a request that has a put under a restricted prefix, in any branch, and otherwise undefined.
   * `field` is its field in InternalRaftRequest, and `bytes[start, end)` is its message, which must be well formed.
   */
  check(field: number, bytes: Uint8Array, start: number, end: number): EtcdError | undefined {
    if (this.#restrictions.length === 0 || (field !== RequestField.Put && field !== RequestField.Txn)) return undefined;
    const error = field === RequestField.Put ? this.#checkPut(bytes, start, end) : this.#checkTxn(bytes, start, end);
    if (error !== undefined) this.#rejected.value++;
    return error;
  }

  /** Ends the restrictions for which there is room, and saves the others. Must be called about once per second. */
  async tick(): Promise<void> {
    if (this.#isChecking || this.#restrictions.length === 0) return;
    const { apply, quotaBytes, logger } = this.#options;
    this.#isChecking = true;
    const before = this.#restrictions;
    await apply.flush();
    const sizes = await apply.sizes(before.map(({ prefix }) => bytesOfLatin1(prefix)));
    const freeBytes = quotaBytes - sizes.inUse;
    const ended = before.filter(
      (each, i) => freeBytes >= each.releaseBytes || this.#isCleanedUp(each, sizes.prefixBytes[i]!, sizes),
    );
    for (const { prefix } of ended)
      logger.info("the database has room again; accepting puts under the prefix", {
        prefix: labelOf(prefix),
        "free-bytes": freeBytes,
      });
    if (ended.length > 0) this.#replace(this.#restrictions.filter((each) => !ended.includes(each)));
    if (this.#saved !== this.#restrictions) await this.#save();
    this.#isChecking = false;
  }

  /** Returns whether the prefix is nearly empty and compacted, so that the rest of the database is not its fault. */
  #isCleanedUp(
    restriction: Restriction,
    liveBytes: number,
    { revision, compactRevision, isCompacting }: DatabaseSizes,
  ): boolean {
    if (liveBytes > emptyShare * restriction.releaseBytes) return false;
    const emptiedRevision = this.#emptiedRevisions.get(restriction) ?? revision;
    this.#emptiedRevisions.set(restriction, emptiedRevision);
    return compactRevision >= emptiedRevision && !isCompacting;
  }

  #replace(restrictions: readonly Restriction[]): void {
    const { logger, quotaBytes } = this.#options;
    for (const { prefix, releaseBytes } of restrictions.filter((each) => !this.#restrictions.includes(each))) {
      const fields = { prefix: labelOf(prefix), "until-in-use-bytes": quotaBytes - releaseBytes };
      logger.warn("a prefix is filling the database; rejecting puts under it", fields);
    }
    this.#restrictions = restrictions;
    this.#errors = new PrefixMap(
      restrictions.map(({ prefix }) => [bytesOfLatin1(prefix), containedPrefixError(quoted(prefix))]),
    );
  }

  async #save(): Promise<void> {
    const { path, logger } = this.#options;
    this.#saved = this.#restrictions;
    try {
      await (this.#saved.length === 0
        ? rm(path, { force: true })
        : writeFile(path, JSON.stringify(this.#saved), { mode: 0o600 }));
    } catch (error) {
      logger.warn("failed to save the restricted prefixes", { path, error: (error as Error).message });
    }
  }

  #checkPut(bytes: Uint8Array, start: number, end: number): EtcdError | undefined {
    this.#put.read(bytes, start, end);
    return this.#errors.find(bytes, this.#put.keyStart, this.#put.keyEnd)?.value;
  }

  #checkTxn(bytes: Uint8Array, start: number, end: number): EtcdError | undefined {
    const [cursor, op] = [new FieldCursor(), new OpReader()];
    const transactions = [{ start, end }];
    for (const transaction of transactions) {
      for (cursor.reset(bytes, transaction.start, transaction.end); cursor.next();) {
        if (cursor.tag !== TxnTag.Success && cursor.tag !== TxnTag.Failure) continue;
        op.read(bytes, cursor.start, cursor.end);
        if (op.kind === OpKind.Txn) transactions.push({ start: op.start, end: op.end });
        const error = op.kind === OpKind.Put ? this.#checkPut(bytes, op.start, op.end) : undefined;
        if (error !== undefined) return error;
      }
    }
    return undefined;
  }
}

/** Returns the common part of two prefixes that differ in a number, as when a client moves on from /runs/8/ to /runs/9/. */
function seriesOf(a: string, b: string): string | null {
  const length = sharedLength(a, b);
  // /cluster1/pods/ and /cluster2/events/ are separate floods, and their parents hold other keys.
  if ([a, b].some((prefix) => prefix.slice(length, -1).includes("/"))) return null;
  const series = withoutCounter(a.slice(0, length));
  return /\d\d/.test(a.charAt(length) + b.charAt(length)) && isSpecific(series) ? series : null;
}

/** A missing or torn file counts as empty. A prefix that keeps growing is then found again. */
function readRestrictions(path: string): Restriction[] {
  try {
    const stored = JSON.parse(readFileSync(path, "utf8")) as Restriction[];
    return stored.filter(
      ({ prefix, releaseBytes }) => typeof prefix === "string" && isSpecific(prefix) && releaseBytes > 0,
    );
  } catch {
    return [];
  }
}
