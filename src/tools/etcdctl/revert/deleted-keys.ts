/** --deleted-since: finds each key that was deleted in a range of revisions, with the value that it had before. */
import { quoteBytes } from "../../../platform/base/index.js";
import type { KeyValue } from "../../../proto/index.js";
import { sortedByKey, type KeyEvent } from "../../bulk/index.js";
import { CommandError, ExitCode, printError } from "../../cli/index.js";
import { isTerminating } from "../../kubernetes/index.js";
import type { OldRevisions } from "./old-revisions.js";
import type { Replayed, Source } from "./source.js";

/**
 * Follows the events of one key. Kubernetes begins to delete an object by giving it a deletionTimestamp, so the value to
 * bring back is the last one without that.
 */
class Trail {
  readonly key: Uint8Array;
  readonly #window: Pick<Replayed, "since" | "until">;
  /** The value that a deletion would take away. It is terminating only if no earlier value is known. */
  #value: KeyValue | undefined;
  /** The revision at which the object became terminating, or 0. */
  #terminatingSince = 0;
  #deleted: { readonly value: KeyValue; readonly revision: number } | undefined;
  /** The revision of an earlier deletion that took away another value, or 0. */
  #earlierRevision = 0;
  /** The revision of a deletion after --deleted-until, or 0. */
  #laterRevision = 0;

  constructor(key: Uint8Array, window: Pick<Replayed, "since" | "until">) {
    this.key = key;
    this.#window = window;
  }

  add(event: KeyEvent): void {
    const { modRevision: revision } = event;
    if (revision > this.#window.until) {
      if (event.isDelete === true) this.#laterRevision = revision;
      return;
    }
    if (event.isDelete === true) {
      if (revision >= this.#window.since) this.#delete(revision);
      [this.#value, this.#terminatingSince] = [undefined, 0];
    } else if (isTerminating(event.value)) {
      this.#value ??= event;
      this.#terminatingSince ||= revision;
    } else [this.#value, this.#terminatingSince] = [event, 0];
  }

  /** Returns the value before the key's last deletion, which may still be in progress. */
  end(): KeyValue | undefined {
    if (this.#terminatingSince >= this.#window.since) this.#delete(this.#terminatingSince);
    if (this.#earlierRevision > 0)
      printError(
        `Warning: ${quoteBytes(this.key)} was deleted more than once. Its last value is used; for the one before, add ` +
          `--deleted-until=${this.#earlierRevision}.\n`,
      );
    if (this.#deleted !== undefined && this.#laterRevision > 0 && this.#terminatingSince === 0)
      printError(
        `Warning: ${quoteBytes(this.key)} was created and deleted again after --deleted-until, at revision ` +
          `${this.#laterRevision}. If it should stay deleted, leave it out with --match.\n`,
      );
    return this.#deleted?.value;
  }

  #delete(revision: number): void {
    const [value, earlier] = [this.#value, this.#deleted];
    if (value === undefined)
      throw new CommandError(ExitCode.Error, `the source lacks ${quoteBytes(this.key)} before revision ${revision}`);
    if (earlier?.value.lease === 0n && Buffer.compare(earlier.value.value, value.value) !== 0)
      this.#earlierRevision = earlier.revision;
    this.#deleted = { value, revision };
  }
}

/** Returns an object's last value without a deletionTimestamp, or else the oldest one that the cluster has. */
async function beforeTermination(kv: KeyValue, cluster: OldRevisions): Promise<KeyValue> {
  while (isTerminating(kv.value)) {
    const earlier = await cluster.keyAt(kv.key, kv.modRevision - 1);
    if (typeof earlier !== "object") break;
    kv = earlier;
  }
  return kv;
}

function requireComplete({ since, lastRevision, shortfall }: Replayed): void {
  if (shortfall === undefined) return;
  const remedy =
    since <= lastRevision
      ? `To undo only the deletions up to there, add --deleted-until=${lastRevision}.`
      : `To bring back the missing keys as they were then, use --to-revision=${lastRevision} --only-missing instead.`;
  throw new CommandError(
    ExitCode.Error,
    `the deletions after revision ${lastRevision} are unknown: ${shortfall}.\n${remedy}`,
  );
}

/** Reads the whole source, and then yields the deleted keys in order. Throws CommandError. */
export async function* deletedKeys(source: Source, cluster: OldRevisions): AsyncGenerator<KeyValue, void, undefined> {
  async function* events(): AsyncGenerator<KeyEvent, void, undefined> {
    yield* source.replay();
    requireComplete(source.replayed);
  }
  async function* trails(): AsyncGenerator<Trail, void, undefined> {
    let trail: Trail | undefined;
    for await (const event of sortedByKey(events())) {
      if (trail === undefined || Buffer.compare(trail.key, event.key) !== 0) {
        if (trail !== undefined) yield trail;
        trail = new Trail(event.key, source.replayed);
      }
      trail.add(event);
    }
    if (trail !== undefined) yield trail;
  }
  for await (const trail of trails()) {
    const kv = trail.end();
    // A backup or snapshot has already supplied all earlier values that it has.
    if (kv !== undefined) yield source.isStored ? kv : await beforeTermination(kv, cluster);
  }
}
