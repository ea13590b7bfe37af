/**
 * Stores the identity and the lineage of the member's history, so that they survive WAL truncation and restarts. The
 * lineage (backup/lineage.ts) is a per-term summary of the Raft log. With it, the member recognizes peers of another
 * history, and proves that a backup holds a prefix of its own log.
 *
 * The file is only a hint. It is written in the background, about once per term, and the WAL supplies whatever was not
 * saved before a crash. If the file is lost, the member may be unable to prove that a backup is its own, but it never
 * claims a backup of a different Raft log.
 *
 * Thread: main.
 */
import { randomBytes } from "node:crypto";
import { dirname } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { decodeCheckedJson, encodeCheckedJson, Lineage, type Segment } from "../../backup/index.js";
import { keepOwner, type EntryBatch, type Logger } from "../../platform/base/index.js";
import { decodeLogMetadata, type ReplayedLog } from "../bootstrap/bootstrap.js";
import { systemFiles, type StateFiles } from "../disk/state-files.js";

/** Maximum number of IDs in `formerIdentity`, which is part of every claim. */
export const formerIdsMax = 9;

interface HistoryFileOptions {
  readonly path: string;
  readonly files?: StateFiles;
  /** Identifies the WAL. A file that was written for a different WAL describes a different Raft log and is ignored. */
  readonly walMetadata: Uint8Array;
  readonly logger: Logger;
}

interface Content {
  readonly wal: string;
  readonly segments: readonly Segment[];
  /** Absent in files of earlier releases. */
  readonly identity?: readonly string[];
  readonly formerIdentity?: readonly string[];
  readonly restoredRevision?: number | undefined;
}

const allIdsOf = ({ identity = [], formerIdentity = [] }: Omit<Content, "wal">): string[] =>
  [...new Set([...identity, ...formerIdentity])].slice(0, formerIdsMax);

export class HistoryFile {
  /** The revision at which this data directory was restored from a snapshot file, if it was. */
  restoredRevision: number | undefined;
  readonly #path: string;
  readonly #files: StateFiles;
  readonly #wal: string;
  readonly #logger: Logger;
  #lineage = new Lineage();
  #identity: readonly string[] = [];
  #formerIdentity: readonly string[] = [];
  #isChanged = false;
  /** Whether the file that was loaded describes entries that the member has not applied. */
  #isOutdated = false;
  /** Resolves when the last queued write has finished. Serializes the writes. */
  #saved: Promise<void> = Promise.resolve();

  constructor({ path, files = systemFiles, walMetadata, logger }: HistoryFileOptions) {
    this.#path = path;
    this.#files = files;
    this.#wal = Buffer.from(walMetadata).toString("hex");
    this.#logger = logger;
  }

  /** The data directory IDs that identify the history (see history.ts). Empty until the member has acquired them. */
  get identity(): readonly string[] {
    return this.#identity;
  }

  /** The IDs of earlier identities of the same history, newest first. */
  get formerIdentity(): readonly string[] {
    return this.#formerIdentity;
  }

  setIdentity(identity: readonly string[]): void {
    this.#formerIdentity = allIdsOf(this);
    this.#identity = identity;
    void this.save();
  }

  /** Gives the history an identity that no other member has, and forgets the earlier ones. */
  resetIdentity(): Promise<void> {
    this.#formerIdentity = [];
    this.#identity = [randomBytes(16).toString("hex")];
    return this.save();
  }

  get segments(): readonly Segment[] {
    return this.#lineage.segments;
  }

  /**
   * Reads the saved summary of the Raft log, and extends it with the WAL's entries up to `appliedIndex`. Later entries
   * will be added when they are committed again.
   */
  load({ mark, batches }: Pick<ReplayedLog, "mark" | "batches">, appliedIndex: number): this {
    const content = this.#read();
    const {
      segments,
      identity = [],
      formerIdentity = [],
      restoredRevision,
    }: Partial<Content> = content?.wal === this.#wal ? content : {};
    this.restoredRevision = restoredRevision;
    this.#identity = identity;
    this.#formerIdentity = formerIdentity;
    const extended = (lineage: Lineage): Lineage => {
      lineage.mark(mark.index, mark.term);
      for (const batch of batches)
        if (batch.firstIndex <= appliedIndex)
          lineage.add(batch.slice(batch.firstIndex, Math.min(batch.lastIndex, appliedIndex)));
      return lineage;
    };
    const [saved, logged] = [new Lineage(segments), extended(new Lineage())];
    // The file stays behind when an operator puts back older snap and wal directories, so the WAL takes precedence.
    const isForeign = saved.contradicts(logged);
    this.#lineage = isForeign ? logged : extended(saved.upTo(mark.index));
    this.#isOutdated = isForeign || saved.lastIndex > this.#lineage.lastIndex;
    this.#isChanged = true;
    return this;
  }

  /**
   * Writes the file for data that is adopted from etcd. `logged` summarizes the applied entries in etcd's WAL, which
   * ends at `lastIndex`. If the member ran etcd-ts before, its earlier file supplies the older part of the lineage. Its
   * identity becomes a former one, because the cluster may have formed another since.
   */
  async adopt(logged: Lineage, lastIndex: number): Promise<void> {
    const earlier = this.#read();
    const saved = new Lineage(earlier?.segments);
    const memberOf = (wal: string): unknown => decodeLogMetadata(Buffer.from(wal, "hex")).identity;
    const isSameMember = earlier !== null && isDeepStrictEqual(memberOf(earlier.wal), memberOf(this.#wal));
    if (isSameMember && saved.lastIndex <= lastIndex && !saved.contradicts(logged)) {
      const newer = logged.segments.filter((segment) => segment.lastIndex > saved.lastIndex);
      const older = newer[0] === undefined ? saved : saved.upTo(newer[0].firstIndex - 1);
      this.#lineage = new Lineage([...older.segments, ...newer]);
      this.#formerIdentity = allIdsOf(earlier);
      this.restoredRevision = earlier.restoredRevision;
    } else this.#lineage = logged;
    await this.#write();
    keepOwner(dirname(this.#path), this.#path);
  }

  /** Returns the ID of the member that wrote the file, or null. This does not need that member's WAL. */
  writerId(): bigint | null {
    const content = this.#read();
    return content && decodeLogMetadata(Buffer.from(content.wal, "hex")).identity.memberId;
  }

  #read(): Content | null {
    try {
      // The cast is safe: a valid checksum shows that `#write` wrote the file.
      const content = decodeCheckedJson(this.#files.read(this.#path)) as Content | null;
      if (content === null) throw new Error("the file is corrupt");
      return content;
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      if (code !== "ENOENT") this.#logger.warn("ignoring the history file", { path: this.#path, error: message });
      return null;
    }
  }

  add(batch: EntryBatch): void {
    if (this.#lineage.add(batch)) this.#isChanged = true;
  }

  /**
   * Saves the lineage (the summary of the Raft log) if it has gained a segment, which is a run of entries of one term.
   */
  async saveIfChanged(): Promise<void> {
    if (this.#isChanged) await this.save();
  }

  /**
   * Removes from the file what `load` has dropped. Must finish before the member applies entries, which may differ from
   * the dropped ones and would make those look applied after a crash.
   */
  async saveIfOutdated(): Promise<void> {
    if (this.#isOutdated) await this.save();
  }

  /** Writes the lineage (the summary of the Raft log) to its file. Never rejects; a failure is logged. */
  save(): Promise<void> {
    this.#isChanged = false;
    this.#saved = this.#saved
      .then(() => this.#write())
      .catch(({ message }: Error) =>
        this.#logger.warn("failed to write the history file", { path: this.#path, error: message }),
      );
    return this.#saved;
  }

  async #write(): Promise<void> {
    const { segments, identity, formerIdentity, restoredRevision } = this;
    const content: Content = { wal: this.#wal, segments, identity, formerIdentity, restoredRevision };
    await this.#files.write(this.#path, encodeCheckedJson(content));
  }
}
