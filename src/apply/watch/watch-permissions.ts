/**
 * Checks the open watches again after users, roles or the state of authentication have changed. A stream receives no
 * events from such a change until it has been checked, so the checks can be spread over many iterations of the apply
 * loop. They use the stream's user and not its token, whose expiry ends no watch.
 *
 * Thread: apply.
 */
import { Access, type AuthStore, type Rights } from "../../state/auth/index.js";
import type { WatchStream } from "./watch-stream.js";
import type { WatcherTable } from "./watcher-table.js";
import type { Watcher } from "./watcher.js";

/** Maximum number of streams and watchers that one iteration checks, which takes under a millisecond. */
const turnChecksMax = 512;

interface WatchPermissionsOptions {
  readonly auth: Pick<AuthStore, "generation" | "isEnabled" | "rightsOf">;
  readonly streams: ReadonlyMap<number, WatchStream>;
  readonly watchers: WatcherTable;
  /** Called for a watcher that its user may not read, or with null if that is true of all watchers of the stream. */
  readonly denied: (stream: WatchStream, watcher: Watcher | null) => void;
  /** Called when a stream may receive events again. */
  readonly checked: (stream: WatchStream) => void;
}

export class WatchPermissions {
  readonly #options: WatchPermissionsOptions;
  /** The generation at the last call of `work`. */
  #generation: number;
  #checks: Generator<void, void, void> | null = null;

  constructor(options: WatchPermissionsOptions) {
    this.#options = options;
    this.#generation = options.auth.generation;
  }

  get hasWork(): boolean {
    return this.#checks !== null || this.isOutdated;
  }

  /** Whether permissions have changed since the last call of `work`. */
  get isOutdated(): boolean {
    return this.#generation !== this.#options.auth.generation;
  }

  /** Called when a watcher has been authorized, and added to its stream. */
  created(stream: WatchStream): void {
    if (this.#readableText(stream) !== stream.checkedRights) stream.checkedRights = undefined;
  }

  /** Checks streams for one time slice. */
  work(): void {
    if (this.isOutdated) this.#checks ??= this.#checkAll();
    this.#generation = this.#options.auth.generation;
    for (let left = turnChecksMax; left > 0 && this.#checks !== null; left--)
      if (this.#checks.next().done === true) this.#checks = null;
  }

  /** A change during a pass causes another pass. If it restarted this one, frequent changes would starve the last streams. */
  *#checkAll(): Generator<void, void, void> {
    const { auth, streams, checked } = this.#options;
    for (let generation = -1; generation !== auth.generation;) {
      generation = auth.generation;
      for (const stream of streams.values()) {
        if (yield* this.#check(stream)) {
          stream.authGeneration = auth.generation;
          if (!stream.isClosed) checked(stream);
        } else generation = -1;
        yield;
      }
    }
  }

  /** Ends the watchers that the stream's user may not read. Returns false if those rights change during the check. */
  *#check(stream: WatchStream): Generator<void, boolean, void> {
    const { auth, watchers, denied } = this.#options;
    const [rights, text, before] = [auth.rightsOf(stream.user), this.#readableText(stream), stream.checkedRights];
    stream.checkedRights = text;
    if (!auth.isEnabled || rights?.isRoot === true || stream.watchers.size === 0 || stream.isClosed) return true;
    if (rights === undefined) denied(stream, null);
    if (rights === undefined || text === before) return true;
    for (const watcher of stream.watchers.all()) {
      // The client may have canceled the watcher since the previous time slice.
      const exists = !stream.isClosed && stream.find(watchers.id(watcher)) === watcher;
      if (exists && !this.#mayRead(rights, watcher)) denied(stream, stream.watchers.size === 1 ? null : watcher);
      yield;
      if (stream.checkedRights === text && this.#readableText(stream) === text) continue;
      stream.checkedRights = undefined;
      return false;
    }
    return true;
  }

  #readableText({ user }: WatchStream): string | undefined {
    const { auth } = this.#options;
    return auth.isEnabled ? auth.rightsOf(user)?.readableText : undefined;
  }

  #mayRead(rights: Rights, watcher: Watcher): boolean {
    const { watchers } = this.#options;
    const start = watchers.startText(watcher);
    const end = watchers.isSingle(watcher) ? "" : (watchers.endText(watcher) ?? "\0");
    const bytes = Buffer.from(start + end, "latin1");
    return rights.allows(Access.Read, bytes, 0, start.length, start.length, bytes.length);
  }
}
