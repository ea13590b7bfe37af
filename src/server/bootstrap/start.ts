/**
 * Collects the facts for `decideStart`, and calls it again whenever they change: before Raft runs, and afterwards for as
 * long as a peer's response can still stop the member.
 *
 * Thread: main.
 */
import { fail, type EntryBatch } from "../../platform/base/index.js";
import { none } from "../../raft/index.js";
import { memberIdText, urlsOf, type Member } from "../../state/membership/index.js";
import type { HistoryFile } from "../divergence/history-file.js";
import type { History } from "../divergence/history.js";
import type { MemberCore } from "../member/member-core.js";
import type { MemberState } from "../member/member-dependencies.js";
import { forceNewCluster } from "../recovery/force-new-cluster.js";
import type { JoinPorts } from "../recovery/ports.js";
import { requestReplacement } from "../recovery/rejoin.js";
import { BootstrapError, checkAdvertised, initialMembers, planFoundingMember, type NewMember } from "./bootstrap.js";
import { discoverCluster } from "./discovery.js";
import { StartupResolver } from "./peer-url-match.js";
import { surveyPeer } from "./peer-views.js";
import { clusterFromDns } from "./srv.js";
import { decideStart, mayListenTo, type Verdict } from "./start-decision.js";
import {
  configuredIdOf,
  hasData,
  mayFound,
  peersToAsk,
  stageOf,
  viewsOf,
  type Directory,
  type MemberData,
  type PeerView,
  type StartFacts,
} from "./start-facts.js";
import { membershipAt, type StoredMembership } from "./wal-membership.js";

/** Longest interval between two requests to a peer, before and after the member has had a leader. */
const pollMsMax = { unled: 500, led: 5000 };
/** Delay after a failed request to rejoin, each of which the peers log. */
const rejoinRetryMs = 1000;
/** Interval at which an unchanged reason for waiting is logged again. */
const reminderMs = 30_000;
const nothingKnown = { members: [], leaderId: none, appliedIndex: 0, usedIds: [] };

/** `isCurrent` says that the member has applied everything that it knew at startup. */
type RunningMember = { core: MemberCore; stop: (reason: string) => void; isCurrent: boolean };

export class Start {
  readonly #ports: JoinPorts;
  #names!: StartupResolver;
  #known!: Pick<StartFacts, "configured" | "self" | "directory" | "rejoin">;
  #startMs = 0;
  readonly #responses = new Map<string, PeerView | null>();
  /** When each peer was last asked, by its URLs. The time is infinite while a request is in progress. */
  readonly #asked = new Map<string, { atMs: number }>();
  #member: RunningMember | null = null;
  #logged = { reason: "", atMs: 0 };
  /** Called when a response has arrived. */
  #changed = (): void => {};

  constructor(ports: JoinPorts) {
    this.#ports = ports;
  }

  /** See `MemberView.configuredId`. */
  get configuredId(): bigint {
    return configuredIdOf(this.#known);
  }

  /** Returns the member that a process without usable data becomes. Throws `BootstrapError` if it must not start. */
  async withoutData(directory: Exclude<Directory, MemberData>): Promise<NewMember> {
    const verdict = await this.#decide(directory);
    return "member" in verdict ? verdict.member : fail("a verdict needs data", { verdict: verdict.kind });
  }

  /**
   * Returns how to run on the opened data, or the member that is to take its place. Applies --force-new-cluster to the
   * Raft log, and passes the new entries to `write`. Throws `BootstrapError` if the process must not start.
   */
  async withData(
    stored: StoredMembership,
    data: Omit<MemberData, "kind" | "members" | "removed"> & { readonly history: HistoryFile },
    write: (batches: readonly EntryBatch[]) => Promise<void>,
  ): Promise<Pick<MemberState, "joined" | "departed"> | (NewMember & { readonly replaces: MemberData["kind"] })> {
    const { config, logger } = this.#ports;
    const { members, removed, vacancies } = membershipAt(stored);
    const kind = stageOf(stored.log, members, data.memberId);
    const verdict = await this.#decide({ ...data, kind, members, removed, vacancies });
    if ("member" in verdict) return { ...verdict.member, replaces: kind };
    if (verdict.kind !== "force") {
      // A member that has joined needs its peers' list until it has applied its own addition.
      const view = viewsOf(this.#facts).find(({ clusterId }) => kind === "blank" && clusterId === data.clusterId);
      return { joined: view?.members ?? [], departed: removed };
    }
    const batches = forceNewCluster(stored, data.memberId, logger);
    // The former peers share the old identity, and their volumes could continue the old cluster.
    if (config.checkMembership && members.length !== 1) await data.history.resetIdentity();
    await write(batches);
    const directory = { ...data, ...membershipAt(stored), kind: "intact" } as const;
    this.#known = { ...this.#known, directory };
    return { departed: directory.removed };
  }

  async #decide(directory: Directory): Promise<Verdict> {
    const { config, network, sleep } = this.#ports;
    await this.#begin(directory);
    for (;;) {
      const verdict = this.#evaluate();
      if (verdict.kind === "refuse") throw new BootstrapError(verdict.reason);
      if (verdict.kind === "found") return { ...verdict, member: await this.#found(verdict.member) };
      if (verdict.kind !== "wait" && verdict.kind !== "rejoin") return verdict;
      const { configuredId } = this;
      const { memberId, clusterId } = hasData(directory)
        ? directory
        : { memberId: this.#known.self.id, clusterId: configuredId };
      const isFounding = directory.kind === "empty" && mayFound({ config, directory });
      network.announce({ memberId, clusterId, configuredId, isFounding, ...nothingKnown });
      if (verdict.kind === "rejoin") await this.#rejoin(verdict);
      else await Promise.race([sleep(config.heartbeatInterval), new Promise<void>((done) => (this.#changed = done))]);
    }
  }

  /** Records the data that has been created for a new member. */
  created({ founders, joined, ...identity }: NewMember, history: History): void {
    const data = { ...identity, members: [...founders, ...joined], removed: new Set<bigint>(), history };
    this.#known = { ...this.#known, directory: { kind: "blank", ...data, wasForced: false, isDismissed: false } };
  }

  /** Continues while Raft runs, until the returned function is called. Calls `stop` if the member must exit. */
  follow(core: MemberCore, stop: (reason: string) => void): () => void {
    const member: RunningMember = (this.#member = { core, stop, isCurrent: false });
    void core.ready.then(() => (member.isCurrent = true));
    this.#changed = () => this.tick();
    return () => void (this.#changed = () => {});
  }

  /** Must be called once per heartbeat interval while Raft runs. */
  tick(): void {
    const verdict = this.#evaluate();
    if (verdict.kind === "refuse") this.#member!.stop(verdict.reason);
  }

  /** Returns whether to accept a Raft message from member `id`. */
  admits(id: bigint): boolean {
    const facts = this.#facts;
    const isAdmitted = facts.phase === "led" || (decideStart(facts).kind === "resume" && mayListenTo(facts, id));
    if (!isAdmitted && facts.elapsedMs > reminderMs)
      this.#log(`member ${memberIdText(id)} sends Raft messages, but does not respond at its peer URL`);
    return isAdmitted;
  }

  async #begin(directory: Directory): Promise<void> {
    const { config, logger, nowMs, resolveHost } = this.#ports;
    const { discoverySrv, discoveryToken, initialCluster, name } = config;
    const names = (this.#names = new StartupResolver(logger, resolveHost));
    // With a discovery service, the initial cluster contains only this member at first.
    const alone = config.initialAdvertisePeerUrls.map(({ text }) => `${name}=${text}`).join();
    const initialClusterToken = discoveryToken || config.initialClusterToken;
    const parse = (members: string) => initialMembers({ name, initialCluster: members, initialClusterToken });
    let initial;
    try {
      if (discoveryToken !== "" && config.initialClusterState === "existing")
        throw new BootstrapError("discovery URL should not be set when joining existing initial cluster");
      if (discoverySrv === "") initial = parse(discoveryToken === "" ? initialCluster : alone);
      else if (hasData(directory) && directory.kind !== "blank") initial = parse(alone);
      else initial = parse(await clusterFromDns({ config, logger, names }));
    } catch (error) {
      // As in etcd, a member with data needs no valid cluster flags.
      if (!(error instanceof BootstrapError) || !hasData(directory) || config.checkMembership) throw error;
      const self = { id: none, name, peerURLs: [], clientURLs: [], isLearner: false };
      initial = { members: [self], self };
    }
    this.#known = { configured: initial.members, self: initial.self, directory, rejoin: null };
    // A mistake in the URLs would otherwise show only once every peer is running.
    if (config.waitForPeers && directory.kind === "empty" && mayFound({ config, directory }))
      await checkAdvertised(config, initial.self, names);
    this.#startMs = nowMs();
  }

  async #found(member: NewMember): Promise<NewMember> {
    const { config, logger } = this.#ports;
    const { self } = this.#known;
    await checkAdvertised(config, self, this.#names);
    if (config.discoveryToken === "") return member;
    const registration = self.peerURLs.map((url) => `${self.name}=${url}`).join();
    const initialCluster = await discoverCluster(config, { memberId: self.id, self: registration, logger });
    const cluster = initialMembers({ name: self.name, initialCluster, initialClusterToken: config.discoveryToken });
    return planFoundingMember(cluster.members, cluster.self);
  }

  async #rejoin(request: Extract<Verdict, { kind: "rejoin" }>): Promise<void> {
    const error = await requestReplacement(this.#ports, request);
    this.#known = { ...this.#known, rejoin: { formerId: request.former.id, error } };
    const fields = { "former-member-id": memberIdText(request.former.id) };
    if (error === null)
      return this.#ports.logger.warn("rejoining the cluster as a learner with a new member ID", fields);
    this.#log(`cannot rejoin as a new member: ${error}`);
    await this.#ports.sleep(rejoinRetryMs);
  }

  get #facts(): StartFacts {
    const { config, nowMs } = this.#ports;
    const facts = { ...this.#known, config, elapsedMs: nowMs() - this.#startMs, responses: this.#responses };
    if (this.#member === null || !hasData(facts.directory)) return { ...facts, phase: "starting" };
    const { core, isCurrent } = this.#member;
    const { members, removed } = core.cluster.view;
    const directory = { ...facts.directory, ...(isCurrent && { members: [...members.values()], removed }) };
    const { log } = core.raft.node;
    // A leader can have been followed by a candidate within one group of messages.
    const isLed = core.hasHadLeader || (directory.kind !== "intact" && log.termAt(log.lastIndex) > 1);
    return { ...facts, directory, phase: isLed ? "led" : "running" };
  }

  /** Asks the peers that are due, and returns the verdict on what is known now. */
  #evaluate(): Verdict {
    const { config, nowMs } = this.#ports;
    const facts = this.#facts;
    const peers = new Map(peersToAsk(facts).map((peer) => [urlsOf(peer), peer]));
    for (const urls of this.#asked.keys())
      if (!peers.has(urls)) for (const map of [this.#asked, this.#responses]) map.delete(urls);
    const limitMs = facts.phase === "led" ? pollMsMax.led : pollMsMax.unled;
    const pollMs = Math.max(config.heartbeatInterval / 2, Math.min(facts.elapsedMs / 20, limitMs));
    for (const [urls, peer] of peers)
      if (nowMs() - (this.#asked.get(urls)?.atMs ?? -Infinity) >= pollMs) void this.#ask(peer);
    const verdict = decideStart(facts);
    if (verdict.kind === "wait" && verdict.reason !== "") this.#log(verdict.reason);
    return verdict;
  }

  async #ask(peer: Member): Promise<void> {
    const urls = urlsOf(peer);
    const request = { atMs: Infinity };
    this.#asked.set(urls, request);
    for await (const view of surveyPeer(this.#ports.network, peer)) {
      // A complete response stays until the next one, unless another process has taken over.
      const previous = this.#responses.get(urls);
      if (view?.hasQuorum === null && previous?.memberId === view.memberId && previous.members.length > 0) continue;
      const aliases = await this.#aliasesIn(view?.members ?? []);
      if (this.#asked.get(urls) !== request) return;
      this.#responses.set(urls, view && { ...view, aliases });
      this.#changed();
    }
    request.atMs = this.#ports.nowMs();
  }

  /** Resolving names can take long, so that is done only for a join that needs every member to match. */
  async #aliasesIn(members: readonly Member[]): Promise<Map<string, string>> {
    const { config } = this.#ports;
    const { configured, self, directory } = this.#known;
    const aliases = new Map<string, string>();
    const isMatched = config.rejoinAfterLoss && members.some((member) => urlsOf(member) === urlsOf(self));
    const isJoining = config.initialClusterState === "existing" && ["empty", "blank"].includes(directory.kind);
    if (!isJoining || isMatched || this.#facts.phase === "led" || members.length !== configured.length) return aliases;
    for (const member of members) {
      const match = await this.#names.find(configured, member.peerURLs);
      if (match !== undefined) aliases.set(urlsOf(member), urlsOf(match));
    }
    return aliases;
  }

  #log(reason: string): void {
    const { logger, nowMs } = this.#ports;
    if (reason === this.#logged.reason && nowMs() - this.#logged.atMs < reminderMs) return;
    this.#logged = { reason, atMs: nowMs() };
    const state = this.#member === null ? "has no data" : "is new";
    logger.warn(`this member ${state} and is waiting for its peers`, { reason });
  }
}
