/**
 * Implements --contain-growth, as `nextContainment` decides. Puts are rejected before they are proposed, so every member
 * decides for its own clients, and all members apply the same entries.
 *
 * Thread: main.
 */
import { bytesOfLatin1, containedFileFactor, warningShare } from "../../apply/index.js";
import { hasPrefix, quoteBytes, type Logger } from "../../platform/base/index.js";
import type { Registry, Value } from "../../platform/metrics/index.js";
import { containedPrefixError, type EtcdError } from "../../proto/errors/index.js";
import { PutFields, type TxnRequest } from "../../proto/index.js";
import type { ApplyClient } from "../requests/apply-client.js";
import { diskShareMin, nextContainment, type ContainmentState } from "./containment-policy.js";
import type { DiskSpace } from "./disk-space.js";
import { isKubernetesDeletion } from "./kubernetes-deletion.js";

/** Between ticks, the state is updated whenever this member's clients have sent this share of the quota. */
const updateShare = 0.005;

interface ContainmentOptions {
  readonly quotaBytes: number;
  /** Whether metrics may name the prefix. */
  readonly showsNames: boolean;
  readonly apply: Pick<ApplyClient, "progress" | "poll" | "growth">;
  readonly disk: Pick<DiskSpace, "freeBytes">;
  readonly registry: Registry;
  readonly logger: Logger;
}

const quoted = (prefix: string): string => quoteBytes(bytesOfLatin1(prefix));
const labelOf = (prefix: string): string => quoted(prefix).slice(1, -1);
const prefixOf = (state: ContainmentState): string | null => ("prefix" in state ? state.prefix : null);

export class Containment {
  readonly #options: ContainmentOptions;
  readonly #rejected: Value;
  #state: ContainmentState = { name: "open" };
  #bytesSinceUpdate = 0;
  #isUpdating = false;

  constructor(options: ContainmentOptions) {
    const { registry, showsNames } = options;
    this.#options = options;
    this.#rejected = registry.counter("etcd_contained_requests_total");
    const contained = registry.gaugeVector("etcd_contained_prefix");
    const growing = registry.gaugeVector("etcd_growing_prefix");
    registry.onCollect(() => {
      const state = this.#state;
      contained.clear();
      growing.clear();
      const labels = { prefix: showsNames ? labelOf(prefixOf(state) ?? "") : "" };
      if (state.name === "restricted") contained.with(labels).set(1);
      if (state.name === "warned") growing.with(labels).set(1);
    });
    void this.#update();
  }

  /** The prefix that is restricted or warned about. Empty if there is none. */
  get prefix(): Uint8Array {
    return bytesOfLatin1(prefixOf(this.#state) ?? "");
  }

  /** Bytes by which the database file may exceed the quota before a write raises NOSPACE. */
  get extraBytes(): number {
    const { quotaBytes, disk } = this.#options;
    const isFull = this.#state.name === "full" || disk.freeBytes < diskShareMin * quotaBytes;
    return isFull ? 0 : (containedFileFactor - 1) * quotaBytes;
  }

  /** Returns the error for a request of `messageBytes` that has a put under the restricted prefix, in any branch. */
  check(request: PutFields | TxnRequest, messageBytes: number): EtcdError | undefined {
    const { quotaBytes, apply } = this.#options;
    const state = this.#state;
    // The reported size lets the first put after a compaction succeed, before the state is updated.
    if (state.name === "restricted") apply.poll();
    if (state.name === "restricted" && apply.progress.dbSizeInUse >= quotaBytes) {
      const { prefix } = state;
      const isExempt = state.hasRoomForDeletions && !(request instanceof PutFields) && isKubernetesDeletion(request);
      if (!isExempt && putsUnder(request, bytesOfLatin1(prefix))) {
        this.#rejected.value++;
        return containedPrefixError(quoted(prefix));
      }
    }
    this.#bytesSinceUpdate += messageBytes;
    if (this.#bytesSinceUpdate >= updateShare * quotaBytes) void this.#update();
    return undefined;
  }

  /** Must be called about once per second. */
  tick(): void {
    const { quotaBytes, apply } = this.#options;
    if (this.#state.name !== "open" || apply.progress.dbSizeInUse >= warningShare * quotaBytes) void this.#update();
  }

  async #update(): Promise<void> {
    if (this.#isUpdating) return;
    const { apply, disk, quotaBytes } = this.#options;
    const before = this.#state;
    this.#isUpdating = true;
    this.#bytesSinceUpdate = 0;
    const growth = await apply.growth();
    this.#state = nextContainment(before, { ...growth, quotaBytes, diskFreeBytes: disk.freeBytes });
    this.#isUpdating = false;
    if (this.#state.name !== before.name || prefixOf(this.#state) !== prefixOf(before))
      this.#log(before, { "in-use-bytes": growth.inUseBytes, "quota-size-bytes": quotaBytes });
  }

  #log(before: ContainmentState, sizes: Record<string, number>): void {
    const { logger } = this.#options;
    const state = this.#state;
    const about = (prefix: string): Record<string, unknown> => ({ prefix: labelOf(prefix), ...sizes });
    if (state.name === "full")
      return logger.warn("the database is at its quota, and containment cannot keep it writable", sizes);
    if (state.name === "restricted")
      return logger.warn("a prefix is filling the database; rejecting puts under it", about(state.prefix));
    if (before.name === "restricted")
      logger.info("the database has room again; accepting puts under the prefix", about(before.prefix));
    if (state.name === "warned")
      logger.warn("the database is near its quota, and one prefix holds most of the newest data", about(state.prefix));
  }
}

function putsUnder(request: PutFields | TxnRequest, prefix: Uint8Array): boolean {
  if (request instanceof PutFields) return hasPrefix(request.bytes, request.keyStart, request.keyEnd, prefix);
  return [...request.success, ...request.failure].some(({ request: op }) =>
    op?.case === "requestPut"
      ? hasPrefix(op.value.key, 0, op.value.key.length, prefix)
      : op?.case === "requestTxn" && putsUnder(op.value, prefix),
  );
}
