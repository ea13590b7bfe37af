/**
 * --namespace: finds the objects of a Kubernetes namespace as they were when its deletion began. That is the revision at
 * which the Namespace object got its deletionTimestamp. One revision for all objects also covers encrypted ones, and
 * leaves out what controllers changed while they took the namespace apart.
 */
import type { KeyValue } from "../../../proto/index.js";
import { sortedByKey, type KeyEvent } from "../../bulk/index.js";
import { CommandError, ExitCode, printable, printError } from "../../cli/index.js";
import { isTerminating, metadataOf } from "../../kubernetes/index.js";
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

const fail = (message: string): CommandError => new CommandError(ExitCode.Error, message);

export class DeletedNamespace {
  /** Why the objects may be older than they were when the deletion began. Set when `objects` has ended. */
  shortfall: string | undefined;
  readonly #source: Source;
  readonly #selection: Selection;
  readonly #includesLeased: boolean;
  /** The state of the Namespace object after the events so far. */
  #state: "absent" | "active" | "unreadable" | "terminating" = "absent";
  readonly #beginnings: Beginning[] = [];

  constructor(source: Source, selection: Selection, includesLeased: boolean) {
    this.#source = source;
    this.#selection = selection;
    this.#includesLeased = includesLeased;
  }

  /** Reads the whole source, and then yields the objects in key order. Throws CommandError. */
  async *objects(): AsyncGenerator<KeyValue, void, undefined> {
    let [leased, terminating] = [0, 0];
    for await (const kv of this.#before()) {
      if (kv.lease !== 0n && !this.#includesLeased) leased++;
      else if (isTerminating(kv.value)) terminating++;
      else yield kv;
    }
    if (leased > 0) printError(`Objects left out because they have a lease, as Events do: ${leased}\n`);
    if (terminating > 0) printError(`Objects left out because they were already being deleted: ${terminating}\n`);
  }

  async *#before(): AsyncGenerator<KeyValue, void, undefined> {
    let [last, revision]: [KeyEvent | undefined, number | undefined] = [undefined, undefined];
    for await (const event of sortedByKey(this.#events())) {
      revision ??= this.#chooseRevision();
      if (event.modRevision >= revision) continue;
      if (last !== undefined && Buffer.compare(last.key, event.key) !== 0) yield last;
      last = event.isDelete === true ? undefined : event;
    }
    if (revision === undefined) this.#chooseRevision();
    if (last !== undefined) yield last;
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
      this.shortfall = `${shortfall}. The objects are those of revision ${lastRevision}, so later changes to them are lost`;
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
