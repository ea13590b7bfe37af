/**
 * Groups deletions into series, so that a script that deletes keys one by one appears as one accident, and routine
 * deletions stay apart from it. A directory here is the first path segment after the prefix.
 *
 * - A series continues while its directory loses more keys than it gains, in steps of the same size.
 * - It spreads to another directory only if nothing was put since it began, and neither directory is a routine one, in
 *   which creations have just cancelled out deletions.
 *
 * The grouping is only a hint. What protects the user is `hasPuts`, which holds however deletions are grouped.
 */
import type { TimedEvent } from "./stored-events.js";

export interface Series {
  readonly firstRevision: number;
  readonly lastRevision: number;
  readonly timeMs: number | undefined;
  readonly keys: number;
  readonly firstKey: string;
  /** The longest common prefix of the keys. */
  readonly commonPrefix: string;
  /**
   * Whether a selected key was put before the last deletion, but not before the first. The accident may have begun after
   * that put, so the state before the series may lack a write that the user wants to keep.
   */
  readonly hasPuts: boolean;
}

interface Part extends Series {
  /** Number of puts before the first revision. */
  readonly putsBefore: number;
}

interface OpenSeries {
  head: Part;
  /** The deletions after `head` that creations have cancelled out so far. */
  tail: Part | undefined;
  /** Creations since `head` ended, less the keys of `tail`. */
  surplus: number;
  /** Number of keys that each revision deletes. */
  readonly step: number;
  readonly isRoutine: boolean;
  hasSpread: boolean;
}

/** Maximum number of revisions between the deletions of a series. It also bounds the number of open series. */
const gapRevisionsMax = 50;

function commonPrefixOf(a: string, b: string): string {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return a.slice(0, length);
}

const joined = (a: Part, b: Part): Part => ({
  ...a,
  lastRevision: b.lastRevision,
  keys: a.keys + b.keys,
  commonPrefix: commonPrefixOf(a.commonPrefix, b.commonPrefix),
  hasPuts: a.hasPuts || b.hasPuts || a.putsBefore !== b.putsBefore,
});

export class SeriesFinder {
  readonly #prefixLength: number;
  readonly #onSeries: (series: Series) => void;
  readonly #open = new Set<OpenSeries>();
  /** The directories with a recent deletion, least recent first. Their series may have ended. */
  readonly #directories = new Map<string, { series: OpenSeries | undefined; revision: number; isRoutine: boolean }>();
  #latest: OpenSeries | undefined;
  #puts = 0;
  /** The current revision, with its deletions and the directories in which it creates keys. */
  #current = { revision: 0, putsBefore: 0, deletion: undefined as Part | undefined, created: [] as string[] };

  constructor(prefix: string, onSeries: (series: Series) => void) {
    this.#prefixLength = prefix.length;
    this.#onSeries = onSeries;
  }

  /** Events must be added in the order of their revisions. */
  add(key: string, event: Pick<TimedEvent, "modRevision" | "version" | "isDelete" | "timeMs">): void {
    const { modRevision: revision, timeMs } = event;
    if (revision !== this.#current.revision) this.#startRevision(revision);
    const { putsBefore, deletion, created } = this.#current;
    if (event.isDelete === true) {
      const revisions = { firstRevision: revision, lastRevision: revision };
      const part = { ...revisions, timeMs, keys: 1, firstKey: key, commonPrefix: key, hasPuts: false, putsBefore };
      this.#current.deletion = deletion === undefined ? part : joined(deletion, part);
      return;
    }
    this.#puts++;
    if (event.version === 1) created.push(this.#directoryOf(key));
  }

  end(): void {
    this.#startRevision(Infinity);
  }

  #directoryOf(key: string): string {
    return key.slice(0, key.indexOf("/", this.#prefixLength + 1) + 1);
  }

  #startRevision(revision: number): void {
    const { deletion, created } = this.#current;
    if (deletion !== undefined) this.#addDeletion(deletion);
    for (const directory of created) this.#addCreation(directory);
    for (const series of this.#open) if (revision - series.head.lastRevision > gapRevisionsMax) this.#close(series);
    for (const [directory, recent] of this.#directories) {
      if (revision - recent.revision <= gapRevisionsMax) break;
      this.#directories.delete(directory);
    }
    this.#current = { revision, putsBefore: this.#puts, deletion: undefined, created: [] };
  }

  #addDeletion(part: Part): void {
    const directory = this.#directoryOf(part.commonPrefix);
    const { series: own, isRoutine = false } = this.#directories.get(directory) ?? {};
    const latest = this.#latest;
    const canSpread = !isRoutine && latest?.isRoutine === false && latest.head.putsBefore === part.putsBefore;
    let series = [own, canSpread ? latest : undefined].find((one) => one?.step === part.keys && this.#open.has(one));
    if (series === undefined)
      this.#open.add(
        (series = { head: part, tail: undefined, surplus: 0, step: part.keys, isRoutine, hasSpread: false }),
      );
    else {
      series.hasSpread ||= series !== own;
      const tail = series.tail === undefined ? part : joined(series.tail, part);
      series.surplus -= part.keys;
      if (series.surplus >= 0) series.tail = tail;
      else Object.assign(series, { head: joined(series.head, tail), tail: undefined, surplus: 0 });
    }
    this.#latest = series;
    this.#directories.delete(directory);
    this.#directories.set(directory, { series, revision: part.lastRevision, isRoutine });
  }

  #addCreation(directory: string): void {
    const recent = this.#directories.get(directory);
    if (recent?.series === undefined) return;
    const { series } = recent;
    if (!series.hasSpread && ++series.surplus < series.head.keys) return;
    Object.assign(recent, { series: undefined, isRoutine: true });
    // The other directories of the series may still be losing keys.
    if (!series.hasSpread) this.#close(series);
  }

  #close(series: OpenSeries): void {
    if (!this.#open.delete(series)) return;
    this.#onSeries(series.head);
    if (series.tail !== undefined) this.#onSeries(series.tail);
  }
}
