/**
 * Decides which of the backup histories in a location were written from this member's Raft log, so that it may continue
 * them. Nothing here writes to the store.
 */
import type { BackupStore } from "./backup-store.js";
import { endOf, type History } from "./catalog.js";
import type { ClockStep } from "./head.js";
import { digestOf, Lineage, type EntryDigest, type Segment } from "./lineage.js";
import { readBatches, type EntriesPart } from "./log-file.js";
import { isSuperseded } from "./superseding.js";
import { readTail, type Tail } from "./tail.js";

/** The member's committed Raft log. */
export interface MemberLog {
  /** Returns applied entries from `index` on, or from the oldest that is buffered; null if there are none. */
  entries(index: number): Promise<EntriesPart | null>;
  lineage(): Promise<readonly Segment[]>;
}

/** Which histories in a backup location belong to this cluster, and whether it may write there. */
export interface Ownership {
  /** Histories that are proven to be prefixes of the member's log. The first is the one to continue. */
  readonly own: readonly History[];
  /**
   * Backward jumps of the leader's clock that occur in the `own` histories, but that their head files do not record
   * yet.
   */
  readonly clockSteps: readonly ClockStep[];
  /** The last known request in the history to continue, which its head file may not record yet. */
  readonly lastRequest: EntryDigest | null;
  /**
   * Backup histories that are not proven to come from the member's Raft log, and that it must not modify. Those that
   * this cluster has superseded are left out.
   */
  readonly others: readonly History[];
  /** If true, the location belongs to another history, and the member must not write to it at all. */
  readonly isBlocked: boolean;
}

/**
 * Whether a backup history comes from the member's Raft log. `unproven` means that nothing contradicts that log, but
 * the member's summary of it (its lineage) does not reach back to the end of the backup.
 */
type Verdict = "own" | "foreign" | "unproven";

const tailKey = (history: History): string =>
  `${history.id} ${endOf(history)?.index} ${JSON.stringify(history.head?.segments)}`;

export class OwnershipCheck {
  readonly #store: BackupStore;
  readonly #member: MemberLog;
  readonly #cluster: string;
  /**
   * Caches what `readTail` found at the end of each history's stored Raft log, keyed by history ID and last index. This
   * avoids reading the same files at every check.
   */
  #tails = new Map<string, Tail>();

  constructor(store: BackupStore, member: MemberLog, cluster: string) {
    this.#store = store;
    this.#member = member;
    this.#cluster = cluster;
  }

  /**
   * Classifies backup histories as the member's own or not. `current` is the ID of the history that the caller has been
   * writing, which needs no new proof of ownership.
   */
  async run(histories: readonly History[], current: string | null): Promise<Ownership> {
    const lineage = new Lineage(await this.#member.lineage());
    const verdicts = new Map<History, Verdict>();
    const tails = new Map<History, Tail>();
    for (const history of histories) {
      const tail = this.#tails.get(tailKey(history)) ?? (await readTail(this.#store, history));
      tails.set(history, tail);
      const verdict = await this.#verdict(history, tail, lineage);
      verdicts.set(history, verdict === "unproven" && history.id === current ? "own" : verdict);
    }
    this.#tails = new Map([...tails].map(([history, tail]) => [tailKey(history), tail]));
    const withVerdict = (verdict: Verdict): History[] =>
      histories.filter((history) => verdicts.get(history) === verdict);
    const own = withVerdict("own").toSorted((a, b) => (b.head?.end.index ?? 0) - (a.head?.end.index ?? 0));
    const others = histories.filter((history) => !own.includes(history) && !isSuperseded(history, this.#cluster));
    // Directories without a head file may be leftovers: early versions started a new directory for every backup history
    // and for every gap in the Raft log.
    const foreign = withVerdict("foreign").filter((history) => others.includes(history));
    const isTaken =
      foreign.some(({ head }) => head !== null) ||
      (foreign.length > 0 && foreign.length === own.length + others.length);
    const clockSteps = own.flatMap((history) => tails.get(history)!.clockSteps);
    return {
      own,
      clockSteps,
      lastRequest: own.length === 0 ? null : tails.get(own[0]!)!.lastRequest,
      others,
      isBlocked: isTaken && !own.some(({ id, head }) => head !== null || id === current),
    };
  }

  async #verdict(history: History, tail: Tail, own: Lineage): Promise<Verdict> {
    const end = endOf(history)?.index ?? 0;
    if (history.head !== null && history.head.cluster !== this.#cluster) return "foreign";
    if (own.lastIndex < end || own.contradicts(tail.lineage)) return "foreign";
    const { lastRequest } = tail;
    const buffered = lastRequest === null ? null : await bufferedEntry(this.#member, lastRequest.index);
    if (buffered !== null && buffered.digest !== lastRequest?.digest) return "foreign";
    const sharedIndex = buffered?.index ?? 0;
    return tail.lineage.lastIndex >= end && own.continues(tail.lineage, sharedIndex) ? "own" : "unproven";
  }
}

/** Identifies the member's entry at `index`. Returns null if the entry is not buffered. */
export async function bufferedEntry(member: MemberLog, index: number): Promise<EntryDigest | null> {
  const part = await member.entries(index);
  if (part?.firstIndex !== index) return null;
  const [first] = readBatches("the member's log", part.bytes);
  return { index, digest: digestOf(first!.batch, index) };
}
