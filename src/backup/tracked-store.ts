/** A store that remembers which files the leader has seen or written, so that it notices when they disappear. */
import type { BackupStore } from "./backup-store.js";
import { headName, parseFileName, type History } from "./catalog.js";
import { readHistories } from "./read-histories.js";

export interface Survey {
  readonly histories: readonly History[];
  /**
   * Files that existed at the previous listing of the backup location or were written since, and that something other
   * than this store has removed.
   */
  readonly vanished: readonly string[];
  /** False if this store removed files during the listing, which may therefore show gaps that never existed. */
  readonly isConsistent: boolean;
}

export class TrackedStore implements BackupStore {
  readonly #store: BackupStore;
  readonly #known = new Set<string>();
  /** Files whose removal was requested here, and that a listing may still show. */
  #removed = new Set<string>();
  #removals = 0;

  constructor(store: BackupStore) {
    this.#store = store;
  }

  list(): Promise<string[]> {
    return this.#store.list();
  }

  read(name: string): AsyncIterable<Uint8Array> {
    return this.#store.read(name);
  }

  async write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    await this.#store.write(name, chunks);
    this.#removed.delete(name);
    this.#known.add(name);
  }

  remove(name: string): Promise<void> {
    this.#known.delete(name);
    this.#removed.add(name);
    this.#removals++;
    return this.#store.remove(name);
  }

  /**
   * Lists the backup histories in the location, and reports each known file that has disappeared, once. Writes and
   * removals may run concurrently.
   */
  async survey(): Promise<Survey> {
    const [expected, removals] = [[...this.#known], this.#removals];
    const histories = await readHistories(this.#store);
    const listed = new Set(histories.flatMap(namesOf));
    this.#removed = new Set([...this.#removed].filter((name) => listed.has(name)));
    const gone = expected.filter((name) => !listed.has(name) && this.#known.delete(name));
    const vanished = gone.filter((name) => !histories.some((history) => isMerged(name, history)));
    return { histories, vanished, isConsistent: removals === this.#removals };
  }

  /** Adds the files of the leader's own history to those that must not disappear. */
  track(history: History): void {
    for (const name of namesOf(history)) if (!this.#removed.has(name)) this.#known.add(name);
  }
}

function namesOf({ id, head, isHeadCorrupt, snapshots, logs }: History): string[] {
  const names = [...snapshots, ...logs].map(({ name }) => name);
  return head !== null || isHeadCorrupt ? [headName(id), ...names] : names;
}

/**
 * Returns whether another log file holds all entries of the log file `name`, as it does if the previous leader merged
 * small files into one.
 */
function isMerged(name: string, history: History): boolean {
  const log = parseFileName(name);
  if (log === null || !("firstIndex" in log) || !history.directories.some((each) => name.startsWith(each)))
    return false;
  return history.logs.some(({ firstIndex, index }) => firstIndex <= log.firstIndex && log.index <= index);
}
