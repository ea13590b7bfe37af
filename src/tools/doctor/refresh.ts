/** Updates a collected state cheaply, for callers that poll. Its connections stay open between the updates. */
import type { EtcdClientOptions } from "../../client/index.js";
import { alarmsOf, firstValue } from "./collect.js";
import { MemberProbe } from "./member-probe.js";
import { dataShareOf, largeDataShare, type ClusterState, type MemberState, type Observed } from "./state.js";

export class StateRefresher {
  readonly #options: EtcdClientOptions;
  readonly #timeoutMs: number;
  readonly #probes = new Map<string, MemberProbe>();

  constructor(options: EtcdClientOptions, timeoutMs: number) {
    this.#options = options;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Reads the status and metrics of each member again, and checks the quorum. The rest of the state is carried over.
   * Returns null if the membership has changed, or has become known, so that `collectState` is needed.
   */
  async refresh(state: ClusterState): Promise<ClusterState | null> {
    const reachable = state.members.filter(({ endpoint }) => endpoint !== "");
    const voters = reachable.filter(({ isLearner }) => !isLearner);
    const [list, hasQuorum, read] = await Promise.all([
      firstValue(reachable.map(({ endpoint }) => this.#probe(endpoint).memberList())),
      firstValue(
        voters.map(({ endpoint }) => this.#probe(endpoint).hasQuorum()),
        (isHeld) => isHeld,
      ),
      Promise.all(state.members.map((member) => this.#read(member))),
    ]);
    const listed = list.value?.members.map(({ ID, name, isLearner }) => [ID, name || ID.toString(16), isLearner]);
    const known = state.members.map(({ id, name, isLearner }) => [id, name, isLearner]);
    if (listed !== undefined && listed.map(String).sort().join() !== known.map(String).sort().join()) return null;
    const statuses = read.flatMap(({ status }) => status.value ?? []);
    const commitIndex = Math.max(0, ...statuses.map(({ raftIndex }) => raftIndex));
    const members = await Promise.all(
      read.map(async (member) => ({ ...member, lag: await this.#lag(member, commitIndex) })),
    );
    return {
      ...state,
      nowMs: Date.now(),
      members,
      hasQuorum: statuses.length === 0 ? { error: "no voter responded" } : hasQuorum,
      alarms: alarmsOf(statuses.flatMap(({ errors }) => errors)),
      usage: members.some((member) => dataShareOf(member) >= largeDataShare) ? state.usage : null,
    };
  }

  close(): void {
    for (const probe of this.#probes.values()) probe.close();
  }

  #probe(url: string): MemberProbe {
    if (!this.#probes.has(url)) this.#probes.set(url, new MemberProbe(url, this.#options, this.#timeoutMs));
    return this.#probes.get(url)!;
  }

  async #read(member: MemberState): Promise<MemberState> {
    if (member.endpoint === "") return member;
    const probe = this.#probe(member.endpoint);
    const [status, metrics, load] = await Promise.all([probe.status(), probe.metrics(), probe.load()]);
    if (status.value === undefined || status.value.header?.memberId === (member.id ?? status.value.header?.memberId))
      return { ...member, status, metrics, load };
    const failure = { error: "its client URL leads to another member" };
    return { ...member, status: failure, metrics: failure, load: failure };
  }

  /** The statuses were read at different times, so a member that seems to lag is asked again. */
  async #lag({ status, endpoint }: MemberState, commitIndex: number): Promise<Observed<number>> {
    const seemsToLag = status.value !== undefined && status.value.raftAppliedIndex < commitIndex;
    const later = seemsToLag ? await this.#probe(endpoint).status() : status;
    return later.value === undefined ? later : { value: Math.max(0, commitIndex - later.value.raftAppliedIndex) };
  }
}
