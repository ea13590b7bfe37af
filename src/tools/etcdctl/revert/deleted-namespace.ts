/**
 * --namespace: finds the objects of a Kubernetes namespace as they were when its deletion began. That is the revision at
 * which the Namespace object got its deletionTimestamp. One revision for all objects also covers encrypted ones, and
 * leaves out what controllers changed while they took the namespace apart.
 */
import type { KeyValue } from "../../../proto/index.js";
import { sortedByKey, type KeyEvent } from "../../bulk/index.js";
import { CommandError, ExitCode, printable, printError } from "../../cli/index.js";
import { isTerminating, metadataOf } from "../../kubernetes/index.js";
import { EarlierDeletions } from "./earlier-deletions.js";
import type { Run } from "./run.js";
import type { Selection } from "./selection.js";
import type { Events, Source } from "./source.js";
import type { TimedEvent } from "./stored-events.js";

/**
 * The first sign of a deletion in the Namespace object. It is "marked" if the object got its deletionTimestamp at that
 * revision, "earlier" if it already had one, and "unmarked" if its key was deleted without a visible one.
 */
interface Beginning {
  readonly kind: "marked" | "earlier" | "unmarked";
  readonly revision: number;
  readonly timeMs: number | undefined;
}

/** What had happened to an object when the deletion of the namespace began. */
interface Fate {
  readonly last: KeyEvent;
  /** Its last value without a deletionTimestamp, if the source has one. */
  readonly intact: KeyValue | undefined;
  /** The revision at which its own deletion began, or 0. */
  readonly deletedAt: number;
}

const fateAfter = (event: KeyEvent, before: Fate | undefined): Fate =>
  event.isDelete === true || isTerminating(event.value)
    ? { last: event, intact: before?.intact, deletedAt: before?.deletedAt || event.modRevision }
    : { last: event, intact: event, deletedAt: 0 };

const fail = (message: string): CommandError => new CommandError(ExitCode.Error, message);

export class DeletedNamespace {
  /** Why the objects may be older than they were when the deletion began. Set when `objects` has ended. */
  #shortfall: string | undefined;
  /** The revision at which the deletion began. Set once the source has been read. */
  #revision: number | undefined;
  readonly #earlier: EarlierDeletions;
  readonly #source: Source;
  readonly #selection: Selection;
  readonly #includesLeased: boolean;
  /** The state of the Namespace object after the events so far. */
  #state: "absent" | "active" | "unreadable" | "terminating" = "absent";
  readonly #beginnings: Beginning[] = [];
  /** The revisions at which the key of the Namespace object was deleted. */
  readonly #ends: number[] = [];

  constructor(run: Run) {
    this.#source = run.source;
    this.#selection = run.selection;
    this.#includesLeased = run.invocation.flags["include-leased"];
    this.#earlier = new EarlierDeletions(run);
  }

  /** Whether `objects` has left out something that the user may expect. */
  get isIncomplete(): boolean {
    return this.#shortfall !== undefined || this.#earlier.count > 0;
  }

  printOmissions(): void {
    if (this.#shortfall !== undefined) printError(`Warning: ${this.#shortfall}.\n`);
    if (this.#revision !== undefined) this.#earlier.print(this.#revision);
  }

  /** Reads the whole source, and then yields the objects in key order. Throws CommandError. */
  async *objects(): AsyncGenerator<KeyValue, void, undefined> {
    let [leased, terminating] = [0, 0];
    for await (const { last: kv, intact, deletedAt } of this.#fates()) {
      if (intact !== undefined && this.#mayBeRelated(deletedAt)) await this.#earlier.add(intact, deletedAt);
      if (kv.isDelete === true) continue;
      if (kv.lease !== 0n && !this.#includesLeased) leased++;
      else if (isTerminating(kv.value)) terminating++;
      else yield kv;
    }
    if (leased > 0) printError(`Objects left out because they have a lease, as Events do: ${leased}\n`);
    if (terminating > 0) printError(`Objects left out because they were already being deleted: ${terminating}\n`);
  }

  /** Returns whether a deletion at this revision can be undone, and was not in an earlier namespace of the same name. */
  #mayBeRelated(deletedAt: number): boolean {
    if (this.#shortfall !== undefined || deletedAt < this.#source.replayed.since) return false;
    return !this.#ends.some((end) => deletedAt <= end && end < this.#revision!);
  }

  async *#fates(): AsyncGenerator<Fate, void, undefined> {
    let fate: Fate | undefined;
    for await (const event of sortedByKey(this.#events())) {
      this.#revision ??= this.#chooseRevision();
      if (event.modRevision >= this.#revision) continue;
      if (fate !== undefined && Buffer.compare(fate.last.key, event.key) !== 0) {
        yield fate;
        fate = undefined;
      }
      fate = fateAfter(event, fate);
    }
    this.#revision ??= this.#chooseRevision();
    if (fate !== undefined) yield fate;
  }

  async *#events(): Events {
    for await (const event of this.#source.replay()) {
      if (this.#selection.namespaceKey.equals(event.key)) this.#follow(event);
      yield event;
    }
  }

  #follow({ isDelete, value, modRevision: revision, timeMs }: TimedEvent): void {
    const [before, metadata] = [this.#state, metadataOf(value)];
    if (isDelete === true) this.#state = "absent";
    else if (metadata === undefined) this.#state = "unreadable";
    else this.#state = metadata.isTerminating ? "terminating" : "active";
    if (isDelete === true) this.#ends.push(revision);
    if (before === "terminating") return;
    if (this.#state !== "terminating" && this.#state !== "absent") return;
    if (before !== "absent") {
      const kind = before === "active" && this.#state === "terminating" ? "marked" : "unmarked";
      this.#beginnings.push({ kind, revision, timeMs });
    }
    // An object that was restored with its deletionTimestamp only continues the previous deletion.
    else if (this.#beginnings.length === 0) this.#beginnings.push({ kind: "earlier", revision, timeMs });
  }

  /** Returns the revision at which the last deletion began. */
  #chooseRevision(): number {
    const { since, until, lastRevision, shortfall } = this.#source.replayed;
    const { namespace, prefix } = this.#selection;
    if (shortfall !== undefined && this.#state === "active") {
      this.#shortfall = `${shortfall}. The objects are those of revision ${lastRevision}, so later changes to them are lost`;
      return lastRevision + 1;
    }
    const [last, earlier] = this.#beginnings.filter(({ revision }) => revision <= until).reverse();
    const older = this.#source.isStored
      ? "use an older snapshot, or a backup"
      : "use --from with a backup or a snapshot";
    if (earlier !== undefined && earlier.revision >= since)
      printError(
        `Warning: the namespace was also deleted before. To undo that one, add --deleted-until=${earlier.revision}.\n`,
      );
    if (last?.kind === "unmarked" || (shortfall !== undefined && this.#state === "unreadable"))
      throw fail(
        `cannot tell when the deletion of the namespace ${namespace} began, because its object is encrypted or was not ` +
          "deleted by Kubernetes. Find the revision with --list-changes, and add --only-missing and --to-revision.",
      );
    if (last === undefined)
      throw fail(
        `found no deletion of the namespace ${namespace} under ${printable(prefix)} in revisions ${since} to ` +
          `${Math.min(until, lastRevision)}. Check the name and the prefix. If it was deleted earlier, ${older}. If only ` +
          "objects in it were deleted, add --deleted-since.",
      );
    if (last.kind === "earlier" || last.revision < since)
      throw fail(
        `the deletion of the namespace ${namespace} began before revision ${since}, which is compacted; ${older}`,
      );
    const time = last.timeMs === undefined ? "" : ` (${new Date(last.timeMs).toISOString()})`;
    printError(`The deletion of the namespace ${namespace} began at revision ${last.revision}${time}.\n`);
    if (shortfall !== undefined) printError(`Warning: a later deletion would go unnoticed, because ${shortfall}.\n`);
    return last.revision;
  }
}
