/** Where the selected keys' old values come from: the cluster's old revisions, a backup or a snapshot. */
import type { KeyValue } from "../../../proto/index.js";
import { finalState } from "../../bulk/index.js";
import { bytesOf, CommandError, ExitCode, printError } from "../../cli/index.js";
import { isCompacted, type OldRevisions } from "./old-revisions.js";
import { backupFlags, revisionIn, type RevertInvocation } from "./options.js";
import { foreignEvidence } from "./origin.js";
import type { Selection } from "./selection.js";
import { storedEvents, type Coverage, type Summary, type TimedEvent } from "./stored-events.js";

export type Events<Result = void> = AsyncGenerator<TimedEvent, Result, undefined>;

/** What `Source.replay` has read. */
export interface Replayed {
  /** The revisions of --deleted-since and --deleted-until. The default of `since` is the first one that was read. */
  readonly since: number;
  readonly until: number;
  readonly lastRevision: number;
  /** The cluster's revision, if its own changes were read up to that. */
  readonly clusterRevision?: number;
  /** Why later changes are unknown, although the user asked for them. */
  readonly shortfall?: string;
}

export const gapsText = ({ gaps }: Pick<Coverage, "gaps">): string =>
  gaps
    .map(({ first, last }) => (last === null ? `any revisions from ${first}` : `revisions ${first} to ${last}`))
    .join(" and ");

export class Source {
  readonly #invocation: RevertInvocation;
  readonly #selection: Selection;
  readonly #cluster: OldRevisions;
  #replayed: Replayed | undefined;

  constructor(invocation: RevertInvocation, selection: Selection, cluster: OldRevisions) {
    this.#invocation = invocation;
    this.#selection = selection;
    this.#cluster = cluster;
  }

  get isStored(): boolean {
    return this.#invocation.flags.from !== "";
  }

  /** Available once `replay` has ended. */
  get replayed(): Replayed {
    return this.#replayed!;
  }

  /** Yields the keys as they were at --to-revision or --to-time, in order. Throws CommandError. */
  async *state(): AsyncGenerator<KeyValue, void, undefined> {
    if (this.isStored) return yield* finalState(this.#checked([]));
    const revision = this.#invocation.flags["to-revision"];
    try {
      yield* this.#selection.filter(this.#cluster.reader.keys({ ...this.#selection.range, revision }));
    } catch (error) {
      if (!isCompacted(error)) throw error;
      throw new CommandError(
        ExitCode.Error,
        `revision ${revision} has been compacted; use --from with a backup or a snapshot`,
      );
    }
  }

  /** Yields all changes that the source has, oldest first. Throws CommandError. */
  async *changes(): Events<Coverage> {
    if (this.isStored) return yield* this.#stored(["--changes"]);
    const { oldest, newest } = await this.#cluster.bounds();
    yield* this.#selection.filter(this.#cluster.changes(oldest + 1, newest, false));
    return { firstRevision: oldest + 1, lastRevision: newest, gaps: [] };
  }

  /**
   * Yields all changes since --deleted-since, and at least the value that each changed key had before. The events of a
   * key are in order. Where a backup or snapshot ends, the cluster's own changes continue it. Throws CommandError.
   */
  async *replay(): Events {
    this.#replayed = yield* this.isStored ? this.#replayStored() : this.#replayCluster();
  }

  /** The revisions that the flags give. No key can be deleted at revision 1. */
  get #window(): { since: number | undefined; until: number } {
    const { "deleted-since": since, "deleted-until": until } = this.#invocation.flags;
    const revision = revisionIn(since);
    return { since: revision && Math.max(2, revision), until: revisionIn(until) ?? Infinity };
  }

  async *#replayCluster(): Events<Replayed> {
    const { oldest, newest } = await this.#cluster.bounds();
    const { since = oldest + 1, until } = this.#window;
    if (since <= oldest)
      throw new CommandError(
        ExitCode.Error,
        `the values from before revision ${since} have been compacted, and the cluster can only undo deletions since ` +
          `revision ${oldest + 1}; use --from with a backup or a snapshot`,
      );
    yield* this.#selection.filter(this.#cluster.changes(since, newest, true));
    return { since, until, lastRevision: newest, clusterRevision: newest };
  }

  async *#replayStored(): Events<Replayed> {
    const { "deleted-since": sinceText, "deleted-until": untilText } = this.#invocation.flags;
    const summary = yield* this.#checked(["--replay", `--since=${sinceText}`, `--until=${untilText}`]);
    const { firstRevision, lastRevision, gaps, isForeign } = summary;
    const since = this.#window.since ?? summary.sinceRevision ?? firstRevision;
    // etcdutl stops at a time, or fails.
    const until = untilText === "" ? Infinity : (revisionIn(untilText) ?? lastRevision);
    if (since < firstRevision)
      throw new CommandError(
        ExitCode.Error,
        `the snapshot lacks the values from before revision ${since}, and can only undo deletions since revision ` +
          `${firstRevision}; use an older one`,
      );
    const read = { since, until, lastRevision };
    if (isForeign)
      printError("Warning: only the source's deletions are undone, and none that this cluster has made.\n");
    if (until <= lastRevision) return read;
    const { oldest, newest } = await this.#cluster.bounds();
    const isClusterAhead = !isForeign && newest > lastRevision;
    if (isClusterAhead && oldest <= lastRevision) {
      yield* this.#selection.filter(this.#cluster.changes(lastRevision + 1, newest, false));
      return { ...read, lastRevision: newest, clusterRevision: newest };
    }
    if (gaps.length > 0) return { ...read, shortfall: `the backup lacks ${gapsText(summary)}` };
    if (!isClusterAhead) return read;
    const shortfall = `the source ends at revision ${lastRevision}, and the cluster is compacted up to revision ${oldest}`;
    return { ...read, shortfall };
  }

  /** Like `#stored`, but fails after the last event if the source is of another cluster. */
  async *#checked(args: readonly string[]): Events<Summary & { isForeign: boolean }> {
    // Reading a backup can take minutes, so a wrong endpoint or a missing permission should fail first.
    await this.#cluster.reader.get({ ...this.#selection.range, countOnly: true });
    const summary = yield* this.#stored(args);
    const evidence = await foreignEvidence(this.#cluster, summary);
    if (evidence === null) return { ...summary, isForeign: false };
    const { from, "allow-other-cluster": isAllowed } = this.#invocation.flags;
    const problem = `${from} seems to be of another cluster: ${evidence}`;
    if (!isAllowed)
      throw new CommandError(
        ExitCode.Error,
        `${problem}.\nIf you mean to copy its keys, or if this cluster was restored to an earlier revision of it, add --allow-other-cluster.`,
      );
    printError(`Warning: ${problem}\n`);
    return { ...summary, isForeign: true };
  }

  #stored(args: readonly string[]): Events<Summary> {
    const { flags, flagSet, environment } = this.#invocation;
    const forwarded = ["to-revision" as const, ...backupFlags]
      .filter((name) => flagSet.isChanged(name))
      .map((name) => `--${name}=${flags[name]}`);
    const prefix = bytesOf(this.#selection.prefix).toString("hex");
    return this.#selection.filter(storedEvents([...forwarded, ...args, "--", flags.from, prefix], environment));
  }
}
