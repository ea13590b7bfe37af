/**
 * Asks the other voters whether they are healthy. Each is polled separately, so that a hung one does not delay the rest.
 * An etcd member has no such request, and is asked for its downgrade status instead, which takes a linearizable read.
 *
 * Thread: main. At most two requests per peer are in flight.
 */
import type { PeerHealth, PeerNetwork } from "../../peer/index.js";
import type { Member } from "../../state/membership/index.js";
import type { ClusterView } from "../cluster/cluster-view.js";

/** What one voter has responded since the survey began. The times are those of the requests. */
export class PeerStatus {
  /** The last response; "unreachable" if the last request failed, and null before the first has ended. */
  health: PeerHealth | "unreachable" | null = null;
  /** When the peer last completed a linearizable read. */
  workingMs = -Infinity;
  respondedMs = -Infinity;
  /** When the peer last was withdrawn, stalled or disconnected. A timeout alone shows none of these. */
  unavailableMs = -Infinity;
}

interface PeerSurveyOptions {
  readonly view: Pick<ClusterView, "others">;
  readonly network: Pick<PeerNetwork, "sendRequest" | "activeSince">;
  readonly nowMs: () => number;
}

export class PeerSurvey {
  readonly #options: PeerSurveyOptions;
  readonly #statuses = new Map<bigint, PeerStatus>();
  readonly #asking = new Set<bigint>();
  readonly #reading = new Set<bigint>();

  constructor(options: PeerSurveyOptions) {
    this.#options = options;
  }

  get #members(): readonly Member[] {
    return this.#options.view.others.filter(({ isLearner }) => !isLearner);
  }

  /** The status of each other voter. */
  get voters(): readonly PeerStatus[] {
    return this.#members.map(({ id }) => this.statusOf(id));
  }

  statusOf(id: bigint): PeerStatus {
    return this.#statuses.get(id) ?? new PeerStatus();
  }

  /** Forgets all responses, including those to the requests in flight. */
  reset(): void {
    this.#statuses.clear();
  }

  poll(): void {
    for (const member of this.#members) if (!this.#asking.has(member.id)) this.#ask(member);
  }

  #ask(member: Member): void {
    const { network, nowMs } = this.#options;
    const [status, sentMs] = [this.statusOf(member.id), nowMs()];
    const record = (health: PeerHealth | "unreachable"): void => {
      status.health = health;
      if (health === "healthy" || health === "slow" || health === "stalled") status.workingMs = sentMs;
      const isDisconnected = health === "unreachable" && network.activeSince(member.id) === null;
      if (health === "withdrawn" || health === "stalled" || isDisconnected) status.unavailableMs = sentMs;
    };
    this.#statuses.set(member.id, status);
    this.#asking.add(member.id);
    network.sendRequest(member, { topic: "health" }, (response) => {
      this.#asking.delete(member.id);
      if (response === null || "error" in response) return record("unreachable");
      status.respondedMs = sentMs;
      if (response.value !== null) record(response.value);
      else if (!this.#reading.has(member.id)) this.#read(member, record);
    });
  }

  #read(member: Member, record: (health: PeerHealth) => void): void {
    this.#reading.add(member.id);
    this.#options.network.sendRequest(member, { topic: "downgradeEnabled" }, (response) => {
      this.#reading.delete(member.id);
      record(response === null ? "sick" : "healthy");
    });
  }
}
