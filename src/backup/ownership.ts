/** Decides which of the histories in a location a member may continue. Nothing here writes to the store. */
import { readWhole, type BackupStore } from "./backup-store.js";
import { endOf, type History, type StoredLog } from "./catalog.js";
import { digestOf, kindOf, Lineage, type EntryDigest, type Segment } from "./lineage.js";
import { decodeLog, readBatches, type EntriesPart, type TimedBatch } from "./log-file.js";
import { CorruptFileError } from "./store-errors.js";

/** The member's committed Raft log. */
export interface MemberLog {
  /** Returns applied entries from `index` on, or from the oldest that is buffered; null if there are none. */
  entries(index: number): Promise<EntriesPart | null>;
  lineage(): Promise<readonly Segment[]>;
}

export interface Ownership {
  /** Histories that are proven to be prefixes of the member's log. The first is the one to continue. */
  readonly own: readonly History[];
  /** Histories that the member must not touch. */
  readonly others: readonly History[];
  /** The location belongs to another history: the member must not write to it at all. */
  readonly isRefused: boolean;
}

/** `unproven`: nothing contradicts the member's log, but its record does not reach back to the end of the backup. */
type Verdict = "own" | "foreign" | "unproven";

/** What a history's head and last files say about the end of its log. */
interface Tail {
  readonly lineage: Lineage;
  readonly lastRequest: EntryDigest | null;
}

/** Maximum number of log files read in search of a request, where the head is missing or out of date. */
const tailFilesMax = 8;

export class OwnershipCheck {
  readonly #store: BackupStore;
  readonly #member: MemberLog;
  readonly #cluster: string;
  /** By history ID and end. It spares reading the same files at every check. */
  #tails = new Map<string, Tail>();

  constructor(store: BackupStore, member: MemberLog, cluster: string) {
    this.#store = store;
    this.#member = member;
    this.#cluster = cluster;
  }

  /** `current` is the ID of the history that the caller has been writing, which needs no new proof. */
  async run(histories: readonly History[], current: string | null): Promise<Ownership> {
    const lineage = new Lineage(await this.#member.lineage());
    const verdicts = new Map<History, Verdict>();
    const tails = new Map<string, Tail>();
    for (const history of histories) {
      const key = `${history.id} ${endOf(history)?.index} ${JSON.stringify(history.head?.segments)}`;
      const tail = this.#tails.get(key) ?? (await readTail(this.#store, history));
      tails.set(key, tail);
      const verdict = await this.#verdict(history, tail, lineage);
      verdicts.set(history, verdict === "unproven" && history.id === current ? "own" : verdict);
    }
    this.#tails = tails;
    const having = (verdict: Verdict): History[] => histories.filter((history) => verdicts.get(history) === verdict);
    const own = having("own").toSorted((a, b) => (b.head?.end.index ?? 0) - (a.head?.end.index ?? 0));
    const others = histories.filter((history) => !own.includes(history));
    // Directories without a head may be leftovers: early versions started a new one for every history and every gap.
    const foreign = having("foreign");
    const isTaken =
      foreign.some(({ head }) => head !== null) || (foreign.length > 0 && foreign.length === histories.length);
    return { own, others, isRefused: isTaken && !own.some(({ id, head }) => head !== null || id === current) };
  }

  async #verdict(history: History, tail: Tail, own: Lineage): Promise<Verdict> {
    const end = endOf(history)?.index ?? 0;
    if (history.head !== null && history.head.cluster !== this.#cluster) return "foreign";
    if (own.lastIndex < end || own.contradicts(tail.lineage)) return "foreign";
    const { lastRequest } = tail;
    const digest = lastRequest === null ? null : await this.#bufferedDigest(lastRequest.index);
    if (digest !== null && digest !== lastRequest?.digest) return "foreign";
    const sharedIndex = digest === null ? 0 : lastRequest!.index;
    return tail.lineage.lastIndex >= end && own.continues(tail.lineage, sharedIndex) ? "own" : "unproven";
  }

  /** Returns the digest of the member's entry at `index`, or null if the entry is no longer buffered. */
  async #bufferedDigest(index: number): Promise<string | null> {
    const part = await this.#member.entries(index);
    if (part?.firstIndex !== index) return null;
    const [first] = readBatches("the member's log", part.bytes);
    return digestOf(first!.batch, index);
  }
}

async function readTail(store: BackupStore, { head, logs }: History): Promise<Tail> {
  const lineage = new Lineage(head?.segments);
  const unrecorded = logs.filter(({ index }) => index > lineage.lastIndex).toSorted((a, b) => b.index - a.index);
  let batches: TimedBatch[] = [];
  for (const log of unrecorded.slice(0, tailFilesMax)) {
    batches = [...(await intactBatches(store, log)), ...batches];
    if (lastRequestIn(batches) !== null) break;
  }
  for (const { batch } of batches) lineage.add(batch);
  return { lineage, lastRequest: lastRequestIn(batches) ?? head?.lastRequest ?? null };
}

/** A corrupt file proves nothing either way. */
async function intactBatches(store: BackupStore, log: StoredLog): Promise<TimedBatch[]> {
  try {
    return decodeLog(log, await readWhole(store, log.name));
  } catch (error) {
    if (error instanceof CorruptFileError) return [];
    throw error;
  }
}

export function lastRequestIn(batches: readonly TimedBatch[]): EntryDigest | null {
  for (const { batch } of batches.toReversed())
    for (let index = batch.lastIndex; index >= batch.firstIndex; index--)
      if (kindOf(batch, index) === "request") return { index, digest: digestOf(batch, index) };
  return null;
}
