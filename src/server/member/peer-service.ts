/**
 * What other members say to this one and ask of it, as its network hands it on.
 * Thread: main.
 */
import { Permission } from "../../apply/index.js";
import type { Tokens } from "../../state/auth/index.js";
import { EtcdError, ErrMemberNotFound } from "../../proto/errors/index.js";
import { serverVersionText, type Member } from "../../state/membership/index.js";
import type { PeerAnswerDone, PeerHandler, PeerQuestion, PeerTopic, SnapshotBytes } from "../../peer/index.js";
import { emptyConfState } from "../../proto/index.js";
import { message as raftMessage, MessageType, type Message, type StepResult } from "../../raft/index.js";
import type { ConfChangeOutcome } from "../cluster/conf-changes.js";
import type { MemberHashes } from "../cluster/member-hashes.js";
import type { MemberSnapshots } from "../raft/snapshot-sender.js";
import type { MemberIdentity } from "../bootstrap/bootstrap.js";
import { anonymous, impostor } from "../requests/callers.js";
import type { MemberCore } from "./member-core.js";

/** Answers one question each. */
type Answers = { readonly [T in PeerTopic]: (question: PeerQuestion<T>, done: PeerAnswerDone<T>) => void };

export interface PeerServiceOptions {
  readonly core: MemberCore;
  readonly identity: MemberIdentity;
  readonly snapshots: MemberSnapshots;
  /** Without it hashes are not compared. */
  readonly hashes?: Pick<MemberHashes, "hashAt">;
  /** Identifies callers that are not members. Without it, they are all anonymous. */
  readonly tokens?: Pick<Tokens, "find">;
  /** Whether --backup-to is set. */
  readonly backsUp?: boolean;
  /** This member was removed from its cluster. */
  readonly removed: () => void;
}

export class PeerService implements PeerHandler {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly #options: PeerServiceOptions;
  readonly #answers: Answers = {
    version: (_question, done) => {
      const { backsUp = false } = this.#options;
      done({ value: { server: serverVersionText, cluster: this.#clusterVersion, knowsTenants: true, backsUp } });
    },
    members: (_question, done) => done({ value: { clusterId: this.clusterId, members: this.#members } }),
    hashKv: ({ revision }, done) => this.#tellHash(revision, done),
    promote: (question, done) => this.#promote(question, done),
    renewLease: (question, done) => this.#options.core.peerLeases.renew(question, done),
    leaseTimeToLive: (question, done) => this.#options.core.peerLeases.timeToLive(question, done),
    replaceMember: ({ peerURLs }, done) => this.#replace(peerURLs, done),
    downgradeEnabled: (_question, done) => this.#tellDowngrade(done),
  };

  constructor(options: PeerServiceOptions) {
    this.#options = options;
    this.memberId = options.identity.memberId;
    this.clusterId = options.identity.clusterId;
  }

  receive(message: Message): StepResult {
    try {
      return this.#options.core.receive(message);
    } catch (error) {
      // The network gives up a connection whose bytes it cannot read. This is no such error: Raft's state is half changed,
      // and the member must end.
      process.nextTick(() => {
        throw error;
      });
      throw error;
    }
  }

  async receiveSnapshot(message: Message, bytes: SnapshotBytes): Promise<void> {
    const { core, snapshots } = this.#options;
    await snapshots.keep(message, bytes);
    this.receive(message);
    const { index } = message.snapshot!;
    // One that comes twice has the name of the first, which may still be needed.
    if (!core.raft.needsSnapshot(index)) await snapshots.drop(index);
  }

  openStore(): Promise<SnapshotBytes> {
    const snapshot = { index: 0, term: 0, confState: emptyConfState, data: new Uint8Array(0) };
    const wanted = raftMessage({ type: MessageType.Snap, from: this.memberId, to: 0n, snapshot });
    return new Promise((resolve, reject) =>
      this.#options.snapshots.open(wanted, (store) => (store instanceof Error ? reject(store) : resolve(store.bytes))),
    );
  }

  unreachable(id: bigint): void {
    this.#options.core.unreachable(id);
  }

  ended(id: bigint): void {
    this.#options.core.ended(id);
  }

  isRemoved(id: bigint): boolean {
    return this.#options.core.cluster.view.removed.has(id);
  }

  removed(): void {
    this.#options.removed();
  }

  answer<T extends PeerTopic>(question: PeerQuestion<T>, done: PeerAnswerDone<T>): void {
    const topic: T = question.topic;
    this.#answers[topic](question, done);
  }

  get #clusterVersion(): string {
    return this.#options.core.clusterVersion ?? "not_decided";
  }

  get #members(): readonly Member[] {
    const members = [...this.#options.core.cluster.view.members.values()];
    return members.toSorted((a, b) => (a.id < b.id ? -1 : 1));
  }

  #promote({ id, token, needsAdmin = false }: PeerQuestion<"promote">, done: PeerAnswerDone<"promote">): void {
    const { core } = this.#options;
    const { reconfiguration } = core.cluster;
    const finish = ({ members, error }: ConfChangeOutcome): void =>
      done(error === null ? { value: members } : { error });
    // Like etcd, a follower forwards such a request to the leader.
    if (needsAdmin)
      this.#checkAdmin(token, (error) =>
        error === null ? reconfiguration.promote(id, finish, token) : done({ error }),
      );
    else if (core.isLeader) reconfiguration.promoteHere(id, finish, () => done(null));
    else done(null);
  }

  /** Passes null to `done` if authentication is disabled, or the token's user has the root role. */
  #checkAdmin(token: string | undefined, done: (error: EtcdError | null) => void): void {
    const { core, tokens } = this.#options;
    // The login, or the entry that enabled authentication, may not have been applied here yet.
    core.cluster.barriers.applied((late) => {
      if (late !== null) return done(late);
      const { callers, permissions } = core.requests;
      const owner = token === undefined ? undefined : tokens?.find(token);
      const caller =
        owner === undefined ? anonymous : owner === null ? impostor : callers.ofUser(owner.user, owner.revision);
      permissions.ask(caller, Permission.Administration, 0, 0, done);
    });
  }

  /** As a client's `member remove` and `member add`, with the same checks. */
  #replace(peerURLs: readonly string[], done: PeerAnswerDone<"replaceMember">): void {
    const { reconfiguration, view } = this.#options.core.cluster;
    const add = (): void => {
      reconfiguration.add(peerURLs, true, ({ error }, added) =>
        done(error === null ? { value: added!.id } : { error }),
      );
    };
    const urls = peerURLs.toSorted().join();
    const former = [...view.members.values()].find((member) => member.peerURLs.toSorted().join() === urls);
    if (former === undefined) return add();
    reconfiguration.remove(former.id, ({ error }) => {
      // Another attempt may have got so far.
      if (error === null || error instanceof ErrMemberNotFound) add();
      else done({ error });
    });
  }

  #tellHash(revision: number, answer: PeerAnswerDone<"hashKv">): void {
    const { hashes } = this.#options;
    if (hashes === undefined) return answer(null);
    void hashes.hashAt(revision).then((hash) => answer(hash instanceof EtcdError ? { error: hash } : { value: hash }));
  }

  /** Of what was committed anywhere before the question. */
  #tellDowngrade(done: PeerAnswerDone<"downgradeEnabled">): void {
    const { barriers, view } = this.#options.core.cluster;
    barriers.linearizable((late) => done(late === null ? { value: view.downgrade.enabled } : null));
  }
}
