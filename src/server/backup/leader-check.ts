/**
 * Lets a follower detect that its leader makes no backups, because the leader is etcd or runs without --backup-to.
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";

/**
 * Number of one-second ticks after which the same leader is asked again whether it makes backups. The query is repeated
 * because the leader may not have responded, or may have restarted with different flags.
 */
const queryTicks = 10;

/**
 * Asks a member whether it makes backups while it is the leader. The result is undefined if the member does not respond
 * or its response does not say.
 */
export type BackupQuery = (id: bigint, done: (backsUp: boolean | undefined) => void) => void;

export function backupQueryOf(
  network: Pick<PeerNetwork, "sendRequest">,
  view: { readonly others: readonly Member[] },
): BackupQuery {
  return (id, done) => {
    const member = view.others.find((other) => other.id === id);
    if (member === undefined) return done(undefined);
    network.sendRequest(member, { topic: "version" }, (response) =>
      done(response !== null && "value" in response ? response.value.backsUp : undefined),
    );
  };
}

export class LeaderCheck {
  readonly #query: BackupQuery;
  readonly #logger: Logger;
  #leader = 0n;
  #ticks = 0;
  #isUnprotected = false;

  constructor(query: BackupQuery, logger: Logger) {
    this.#query = query;
    this.#logger = logger;
  }

  /** Whether the current leader is known to make no backups. */
  get isUnprotected(): boolean {
    return this.#isUnprotected;
  }

  /**
   * Asks the leader whether it makes backups, after a leader change and then every `queryTicks` calls. `leader` is 0 if
   * there is no leader or if this member is the leader.
   */
  tick(leader: bigint): void {
    if (leader !== this.#leader) [this.#leader, this.#ticks, this.#isUnprotected] = [leader, 0, false];
    if (leader === 0n || this.#ticks++ % queryTicks !== 0) return;
    this.#query(leader, (backsUp) => {
      if (leader !== this.#leader || backsUp === undefined) return;
      if (!backsUp && !this.#isUnprotected)
        this.#logger.warn("the leader is not configured for backups; nothing is being backed up", {
          "leader-member-id": memberIdText(leader),
          remedy: "run every member as etcd-ts with --backup-to, or use etcdctl move-leader",
        });
      this.#isUnprotected = !backsUp;
    });
  }
}
