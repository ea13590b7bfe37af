/** Reads the changes that a running cluster has not compacted yet. */
import { clientText, type EtcdClient } from "../../../client/index.js";
import { ErrCompacted, EtcdError, GrpcCode } from "../../../proto/errors/index.js";
import { decodeWatchResponse, encodeWatchRequest, EventType, watchRpc } from "../../../proto/index.js";
import type { KeyValue, WatchCreateRequestInit, WatchResponse } from "../../../proto/index.js";
import { RangeReader, type KeyEvent } from "../../bulk/index.js";
import { CommandError, ExitCode } from "../../cli/index.js";
import { logFailure, type Session } from "../session.js";

type Range = { readonly key: Buffer; readonly rangeEnd: Buffer };

const progressIntervalMs = 100;
/** A member sends nothing while it searches its old revisions. */
const silenceMsMin = 60_000;

export const isCompacted = (error: unknown): boolean => (error as Error).cause instanceof ErrCompacted;

const compactedError = (): CommandError =>
  new CommandError(ExitCode.Error, "the cluster has compacted revisions while they were being read; try again");

export class OldRevisions {
  readonly client: EtcdClient;
  readonly reader: RangeReader;
  readonly #range: Range;
  readonly #timeoutMs: number;

  private constructor(client: EtcdClient, range: Range, timeoutMs: number) {
    this.client = client;
    this.reader = new RangeReader(client, timeoutMs);
    this.#range = range;
    this.#timeoutMs = timeoutMs;
  }

  static async open(session: Session, range: Range): Promise<OldRevisions> {
    const client = await session.connect(session.endpoints, session.security, {
      // These are the expected responses to reads that look for the oldest revision, or compare a sample.
      onFailure: (failure) => {
        if (failure.error.code !== GrpcCode.OutOfRange && failure.error.code !== GrpcCode.PermissionDenied)
          logFailure(failure);
      },
    });
    return new OldRevisions(client, range, session.flags["command-timeout"]);
  }

  /** Returns the oldest and the newest revision that can be read, and the responding member. Throws CommandError. */
  async bounds(): Promise<{ oldest: number; newest: number; memberId: bigint }> {
    const { revision: newest, memberId } = (await this.reader.get({ ...this.#range, countOnly: true })).header!;
    let [lo, hi] = [1, newest];
    // No call reports the compaction revision.
    for (let probe = lo; lo < hi; probe = Math.floor((lo + hi) / 2)) {
      if ((await this.keyAt(this.#range.key, probe)) === "compacted") lo = probe + 1;
      else hi = probe;
    }
    return { oldest: lo, newest, memberId };
  }

  /** Throws CommandError. */
  async keyAt(key: Uint8Array, revision: number): Promise<KeyValue | undefined | "compacted"> {
    try {
      return (await this.reader.get({ key, revision })).kvs[0];
    } catch (error) {
      if (isCompacted(error)) return "compacted";
      throw error;
    }
  }

  /**
   * Yields every change from revision `first` to `last`. With `withBase`, the first change of a key that already existed
   * is preceded by its earlier value. Throws CommandError.
   */
  async *changes(first: number, last: number, withBase: boolean): AsyncGenerator<KeyEvent, void, undefined> {
    if (first > last) return;
    // etcd before 3.5.13 can report progress before it has sent all events, so the number of keys must add up too.
    let missingKeys = (await this.#countAt(last)) - (await this.#countAt(first - 1));
    for await (const { events, header, created } of this.#watch({ startRevision: first, prevKv: withBase })) {
      if (!created && events.length === 0 && header!.revision >= last && missingKeys === 0) return;
      for (const { type, kv, prevKv } of events) {
        if (kv!.modRevision > last) return;
        const isDelete = type === EventType.DELETE;
        const isNew = !isDelete && kv!.version === 1;
        if (withBase && !isNew) {
          if (prevKv === undefined) throw compactedError();
          if (prevKv.modRevision < first) yield prevKv;
        }
        missingKeys += isDelete ? 1 : isNew ? -1 : 0;
        yield { ...kv!, isDelete };
      }
    }
    throw new CommandError(ExitCode.Error, "cannot read the old revisions: the server has ended the watch");
  }

  async #countAt(revision: number): Promise<number> {
    try {
      return (await this.reader.get({ ...this.#range, countOnly: true, revision })).count;
    } catch (error) {
      throw isCompacted(error) ? compactedError() : error;
    }
  }

  /** Yields each fragment as it arrives. The client's `Watch` would hold a whole revision in memory. */
  async *#watch(request: WatchCreateRequestInit): AsyncGenerator<WatchResponse, void, undefined> {
    const stream = await this.client.open(watchRpc.Watch.path, { deadline: performance.now() + this.#timeoutMs });
    const value = { ...this.#range, ...request, fragment: true };
    stream.send(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
    const progressRequest = encodeWatchRequest({ requestUnion: { case: "progressRequest", value: {} } });
    let progress: NodeJS.Timeout | undefined;
    let failure = "";
    const giveUp = (): void => {
      failure = "timed out; raise --command-timeout";
      stream.cancel();
    };
    const silence = setTimeout(giveUp, Math.max(silenceMsMin, this.#timeoutMs));
    try {
      for await (const message of stream.messages()) {
        const response = decodeWatchResponse(message);
        if (response.compactRevision !== 0) throw compactedError();
        if (response.canceled)
          throw new CommandError(ExitCode.Error, `cannot read the old revisions: ${response.cancelReason}`);
        // The server ignores these requests until the watch has caught up.
        progress ??= setInterval(() => stream.send(progressRequest), progressIntervalMs);
        yield response;
        if (response.events.length > 0) silence.refresh();
      }
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      throw new CommandError(ExitCode.Error, `cannot read the old revisions: ${failure || clientText(error)}`);
    } finally {
      clearInterval(progress);
      clearTimeout(silence);
    }
  }
}
