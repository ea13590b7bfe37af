/**
 * Scans the records on disk, and detects any that LMDB skips because a page is corrupt or stale. The checksum of a record
 * cannot show that, because the record is never read.
 *
 * Revisions above the compaction revision are consecutive; a bumped restore compacts up to its jump. Data that etcd or
 * another tool wrote may have gaps nevertheless, and on every member. A gap therefore counts as corruption unless a pass
 * over all records finds it too, and matches the stored digest. That pass blocks the thread, once per database.
 */
import type { RecordVisitor, ScanLimits, ScanPosition } from "./backend.js";
import { Bucket, metaKey } from "./bucket.js";
import { checkDigest, checksumsModulus, corruptionError } from "./checks.js";
import type { LmdbStores } from "./lmdb-stores.js";
import { RevisionKeyReader } from "./revision-key.js";

/** The revisions from `from` up to, but not including, `to`. */
interface Gap {
  readonly from: ScanPosition;
  readonly to: ScanPosition;
}

const isBefore = (a: ScanPosition, b: ScanPosition): boolean => a.main < b.main || (a.main === b.main && a.sub < b.sub);
const textOf = ({ main, sub }: ScanPosition): string => `${main}.${sub}`;
const wholePassSlice = { records: 1 << 20, bytes: 1 << 20 } as const;

/** Passes records on to another visitor, and collects the gaps between them that no compaction explains. */
class GapFinder implements RecordVisitor {
  readonly gaps: Gap[] = [];
  readonly #visitor: RecordVisitor;
  readonly #next: ScanPosition;
  /** The first revision that no compaction can have removed. */
  readonly #firstKept: number;

  constructor(stores: LmdbStores, from: ScanPosition, visitor: RecordVisitor) {
    this.#firstKept = compactRevisionOf(stores) + 1;
    this.#next = { ...from };
    this.#visitor = visitor;
  }

  get hasEnough(): boolean {
    return this.#visitor.hasEnough === true;
  }

  visit(
    main: number,
    sub: number,
    tombstone: boolean,
    bytes: Uint8Array,
    start: number,
    end: number,
    checksum?: number,
  ): void {
    this.reach(main, sub);
    this.#visitor.visit(main, sub, tombstone, bytes, start, end, checksum);
  }

  /** Notes that the scan has found nothing else before this revision. */
  reach(main: number, sub: number): void {
    const next = this.#next;
    if (main < next.main || (main === next.main && sub < next.sub))
      throw corruptionError(`revision ${main}.${sub} of the bucket "key" is out of order`);
    const follows = main === next.main ? sub === next.sub : main === next.main + 1 && sub === 0 && next.sub > 0;
    if (!follows) {
      const firstKept = this.#firstKept;
      if (main > firstKept || (main === firstKept && sub > 0))
        this.gaps.push({ from: next.main < firstKept ? { main: firstKept, sub: 0 } : { ...next }, to: { main, sub } });
    }
    next.main = main;
    next.sub = sub + 1;
  }
}

/** Returns the highest compaction revision on disk, or else 1, which is the revision of an empty store. */
function compactRevisionOf(stores: LmdbStores): number {
  const reader = new RevisionKeyReader();
  let revision = 1;
  for (const key of [metaKey.scheduledCompactRevision, metaKey.finishedCompactRevision]) {
    const value = stores.readSmall(Bucket.Meta, key);
    if (value !== undefined) reader.read(value, 0, value.length);
    revision = Math.max(revision, reader.main);
  }
  return revision;
}

export class GaplessScan {
  readonly #stores: LmdbStores;
  /** The gaps that the records already had when they were written. */
  #writtenGaps: readonly Gap[] = [];

  constructor(stores: LmdbStores) {
    this.#stores = stores;
  }

  /**
   * Like `LmdbStores.scan`, but all revisions below `end` must be on disk. Throws `StoreCorruptError`, possibly after it
   * has visited records that follow a gap.
   */
  scan(position: ScanPosition, limits: ScanLimits, visitor: RecordVisitor, end: number): number {
    const finder = new GapFinder(this.#stores, position, visitor);
    const visited = this.#stores.scan(position, limits, finder, end);
    if (visited === 0) {
      // The key that ended the scan may be corrupt, and really precede `end`. Reading its record verifies it.
      this.#stores.scan({ ...position }, { records: 1, bytes: Infinity }, { visit() {} }, Infinity);
      finder.reach(end, 0);
    }
    for (const gap of finder.gaps) {
      if (this.#wasWritten(gap)) continue;
      this.#writtenGaps = this.#findWrittenGaps(end);
      if (!this.#wasWritten(gap))
        throw corruptionError(`the bucket "key" lacks the revisions from ${textOf(gap.from)} until ${textOf(gap.to)}`);
    }
    return visited;
  }

  #wasWritten(gap: Gap): boolean {
    return this.#writtenGaps.some(({ from, to }) => !isBefore(gap.from, from) && !isBefore(to, gap.to));
  }

  #findWrittenGaps(end: number): Gap[] {
    const stores = this.#stores;
    const position = { main: 0, sub: 0 };
    const found = { count: 0, sum: 0 };
    const finder = new GapFinder(stores, position, {
      visit(_main, _sub, _tombstone, _bytes, _start, _end, checksum) {
        found.count++;
        found.sum = (found.sum + checksum!) % checksumsModulus;
      },
    });
    while (stores.scan(position, wholePassSlice, finder, Infinity) > 0);
    checkDigest(found, stores.readDigests().of(Bucket.Key));
    if (position.main < end) finder.reach(end, 0);
    return finder.gaps;
  }
}
