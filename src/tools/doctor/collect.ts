/**
 * Collects the state of a cluster. All members are queried concurrently, and one that fails to respond is not asked
 * again, so hanging members cost one timeout together.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { EtcdClientOptions } from "../../client/index.js";
import type { MemberListResponse, StatusResponse } from "../../proto/index.js";
import { UsageReader, weightOf, type UsageSummary } from "../usage/index.js";
import { ownCertificatesOf } from "./certificates.js";
import { MemberProbe, observe, urlOf } from "./member-probe.js";
import { probePort } from "./port-probe.js";
import {
  compactRevisionOf,
  dataShareOf,
  largeDataShare,
  serverOf,
  servingVotersOf,
  type Alarm,
  type ClusterState,
  type EndpointState,
  type MemberState,
  type Observed,
  type PortState,
} from "./state.js";

/** Time between the two samples of slow watchers. A watcher that has just been created is briefly behind. */
const resampleMs = 1000;
/** Maximum number of levels of prefixes to descend. */
const usageDepthMax = 4;
const largestKeysMax = 3;

interface CollectOptions {
  readonly client: EtcdClientOptions;
  /** Time limit of each step. */
  readonly timeoutMs: number;
  /** Whether to compare hashes, for which every member reads its whole database. Defaults to true. */
  readonly hashes?: boolean;
  /** Whether to find the largest prefixes of a database that is filling up. Defaults to true. */
  readonly prefixes?: boolean;
  /** Whether to list the leases. Defaults to true. */
  readonly leases?: boolean;
  /** Whether to look for a large deletion, for which one member counts its keys repeatedly. Defaults to true. */
  readonly deletions?: boolean;
}

/** The first responses of an endpoint. */
interface Contact extends Pick<MemberState, "status" | "metrics"> {
  readonly probe: MemberProbe | null;
}

/** A member and the endpoint that leads to it. */
interface Located extends Contact, Pick<MemberState, "id" | "name" | "isLearner" | "replacedBy" | "ports"> {}

/** The highest commit index and revision in the first responses. The entries up to that index produce that revision. */
interface Position {
  readonly commitIndex: number;
  readonly revision: number;
}

const notRequested = { error: "not requested" };

export async function collectState(options: CollectOptions): Promise<ClusterState> {
  const collector = new Collector(options);
  try {
    return await collector.collect();
  } finally {
    collector.close();
  }
}

class Collector {
  readonly #options: CollectOptions;
  readonly #givenUrls: readonly string[];
  readonly #probes = new Map<string, MemberProbe>();
  readonly #contacts = new Map<string, Promise<Contact>>();

  constructor(options: CollectOptions) {
    this.#options = options;
    this.#givenUrls = [...new Set(options.client.endpoints.map((endpoint) => urlOf(endpoint, options.client)))];
  }

  close(): void {
    for (const probe of this.#probes.values()) probe.close();
  }

  async collect(): Promise<ClusterState> {
    const given = Promise.all(this.#givenUrls.map((url) => this.#contact(url)));
    const givenPorts = this.#givenUrls.map((url) => ({ url, ports: this.#ports([url], []) }));
    const lists = this.#givenUrls.map((url) => this.#probe(url).memberList());
    const locateAll = ({ value }: Observed<MemberListResponse>): Promise<Located[]> =>
      Promise.all(
        value === undefined
          ? givenPorts.map(async ({ url, ports }) => unlisted(url, await this.#contact(url), await ports))
          : value.members.map((member) => this.#locate(member, given)),
      );
    // Start with the fastest list, so that a hanging endpoint does not delay the requests to the members.
    const fastest = await firstValue(lists);
    const [locatedEarly, allLists] = await Promise.all([locateAll(fastest), Promise.all(lists)]);
    const list = allLists.find(({ value }) => value !== undefined) ?? fastest;
    const isSameCluster = list.value?.header?.clusterId === fastest.value?.header?.clusterId;
    const located = isSameCluster ? locatedEarly : await locateAll(list);
    const responding = located.filter(({ status }) => status.value !== undefined);
    const statuses = responding.map(({ status }) => status.value!);
    const newest = {
      commitIndex: Math.max(0, ...statuses.flatMap(({ raftIndex, raftAppliedIndex }) => [raftIndex, raftAppliedIndex])),
      revision: Math.max(0, ...statuses.map(({ header }) => header?.revision ?? 0)),
    };
    const hashRevision = hashRevisionOf(responding);
    const [members, hasQuorum, usage, leases, deletion] = await Promise.all([
      Promise.all(located.map((member) => this.#examine(member, newest, hashRevision))),
      quorumAt(responding),
      this.#usage(responding),
      this.#leases(responding),
      this.#deletion(responding),
    ]);
    const endpoints = (await given).map((contact, i) => endpointOf(contact, allLists[i]!));
    return {
      nowMs: Date.now(),
      memberListError: list.error ?? null,
      members,
      endpoints,
      hasQuorum,
      alarms: alarmsOf(statuses.flatMap(({ errors }) => errors)),
      hashRevision,
      usage,
      leases,
      deletion,
      ownCertificates: ownCertificatesOf(
        this.#options.client.tls,
        members.flatMap(({ ports }) => ports.flatMap(({ certificates }) => certificates?.value ?? [])),
      ),
    };
  }

  #probe(url: string): MemberProbe {
    if (!this.#probes.has(url))
      this.#probes.set(url, new MemberProbe(url, this.#options.client, this.#options.timeoutMs));
    return this.#probes.get(url)!;
  }

  #contact(url: string): Promise<Contact> {
    const probe = this.#probe(url);
    const query = async (): Promise<Contact> => {
      const [status, metrics] = await Promise.all([probe.status(), probe.metrics()]);
      return { probe, status, metrics };
    };
    if (!this.#contacts.has(url)) this.#contacts.set(url, query());
    return this.#contacts.get(url)!;
  }

  #ports(clientUrls: readonly string[], peerUrls: readonly string[]): Promise<PortState[]> {
    const { client, timeoutMs } = this.#options;
    return Promise.all([
      ...clientUrls.map((url) => probePort(url, "client", client.tls, timeoutMs)),
      ...peerUrls.map((url) => probePort(url, "peer", client.tls, timeoutMs)),
    ]);
  }

  /** Finds an endpoint of the member. An advertised URL such as localhost may lead to another member from here. */
  async #locate(member: MemberListResponse["members"][number], given: Promise<readonly Contact[]>): Promise<Located> {
    const { ID: id, name, isLearner, replacedBy, clientURLs, peerURLs } = member;
    const [advertised, others, ports] = await Promise.all([
      Promise.all(clientURLs.map((url) => this.#contact(url))),
      given,
      this.#ports(clientURLs, name === "" ? [] : peerURLs),
    ]);
    const identity = { id, name: name || id.toString(16), isLearner, ports, ...(replacedBy !== 0n && { replacedBy }) };
    const found = [...advertised, ...others].find((contact) => idOf(contact) === id);
    if (found !== undefined) return { ...identity, ...found };
    const [first] = advertised;
    const failure = {
      error:
        first === undefined
          ? `it has not joined these members, which expect it at ${peerURLs.join(", ")}`
          : (first.status.error ?? "its client URL leads to another member"),
    };
    return { ...identity, probe: first?.probe ?? null, status: failure, metrics: failure };
  }

  /** Makes the second round of requests to a member. */
  async #examine({ probe, ...member }: Located, newest: Position, hashRevision: number): Promise<MemberState> {
    const endpoint = probe?.url ?? "";
    const slowWatchers = slowWatchersOf(member.metrics, probe);
    if (member.status.error !== undefined)
      return {
        ...member,
        endpoint,
        lag: member.status,
        hash: member.status,
        load: member.status,
        slowWatchers: await slowWatchers,
      };
    const [later, load, isReplica] = await Promise.all([
      probe!.status(),
      probe!.load(),
      servesAsLearner(member, probe!),
    ]);
    const lag =
      later.value === undefined ? later : { value: Math.max(0, newest.commitIndex - later.value.raftAppliedIndex) };
    const isHashed = this.#options.hashes !== false && (!member.isLearner || isReplica);
    const hash = later.value === undefined ? later : isHashed ? await probe!.hash(hashRevision) : notRequested;
    const revisionGap = later.value && (await revisionGapOf(probe!, later.value, newest));
    return { ...member, endpoint, isReplica, lag, revisionGap, hash, load, slowWatchers: await slowWatchers };
  }

  async #leases(responding: readonly Located[]): Promise<ClusterState["leases"]> {
    if (this.#options.leases === false) return notRequested;
    if (responding.length === 0) return { error: "no member reported its status" };
    const voters = responding.filter(({ isLearner, status }) => !isLearner && status.value!.leader !== 0n);
    const voter = voters.find(({ id, status }) => status.value!.leader === id) ?? voters[0];
    return voter?.probe!.leases() ?? { error: "no responding voter has a leader" };
  }

  async #deletion(members: readonly Located[]): Promise<ClusterState["deletion"]> {
    if (this.#options.deletions === false) return notRequested;
    const [voter] = servingVotersOf({ members });
    if (voter === undefined) return { error: "no voter serves reads" };
    return voter.probe!.deletion(voter.status.value!, compactRevisionOf(voter) ?? 0);
  }

  async #usage(responding: readonly Located[]): Promise<ClusterState["usage"]> {
    if (!responding.some((member) => dataShareOf(member) >= largeDataShare)) return null;
    const voter = responding.find(({ isLearner }) => !isLearner);
    if (this.#options.prefixes === false) return notRequested;
    if (voter === undefined) return { error: "no voter responded" };
    return observe(dominantPrefixes(new UsageReader(voter.probe!.client), performance.now() + this.#options.timeoutMs));
  }
}

/** Returns the ID of the member at an endpoint. Its metrics have it even if the user may not call Status. */
function idOf({ status, metrics }: Contact): bigint | null {
  const text = metrics.value?.series("etcd_server_id")[0]?.labels["server_id"] ?? "";
  return status.value?.header?.memberId ?? (/^[\da-f]{1,16}$/.test(text) ? BigInt(`0x${text}`) : null);
}

/** An etcd-ts learner lists the members only with --serve-as-learner. */
async function servesAsLearner(member: Omit<Located, "probe">, probe: MemberProbe): Promise<boolean> {
  return member.isLearner && serverOf(member)?.name !== "etcd" && (await probe.memberList()).value !== undefined;
}

function endpointOf({ probe, status, metrics }: Contact, list: Observed<MemberListResponse>): EndpointState {
  const hasResponded = [status, metrics, list].some(({ value }) => value !== undefined);
  const clusterId = (list.value ?? status.value)?.header?.clusterId ?? null;
  return { url: probe!.url, clusterId, error: hasResponded ? null : status.error! };
}

function unlisted(url: string, contact: Contact, ports: readonly PortState[]): Located {
  return { ...contact, id: idOf(contact), name: url, isLearner: contact.status.value?.isLearner ?? false, ports };
}

/** Resolves with the first result that has a wanted value or, if none does, with the first result. */
export async function firstValue<T>(
  attempts: readonly Promise<Observed<T>>[],
  isWanted: (value: T) => boolean = () => true,
): Promise<Observed<T>> {
  const wanted = new Promise<Observed<T>>((resolve) => {
    for (const attempt of attempts)
      void attempt.then((result) => result.value !== undefined && isWanted(result.value) && resolve(result));
  });
  const fallback = Promise.all(attempts).then(([first]) => first ?? { error: "no voter responded" });
  return Promise.race([wanted, fallback]);
}

function quorumAt(responding: readonly Located[]): Promise<Observed<boolean>> {
  const voters = responding.filter(({ isLearner }) => !isLearner);
  return firstValue(
    voters.map(({ probe }) => probe!.hasQuorum()),
    (hasQuorum) => hasQuorum,
  );
}

/** Returns the newest revision that all responding voters have. */
function hashRevisionOf(responding: readonly Located[]): number {
  const revisions = responding
    .filter(({ isLearner }) => !isLearner)
    .map(({ status }) => status.value!.header?.revision ?? 0);
  return revisions.length === 0 ? 0 : Math.min(...revisions);
}

/** Detects missing revisions, which the hashes do not show because they are compared at the lowest revision. */
async function revisionGapOf(
  probe: MemberProbe,
  status: StatusResponse,
  newest: Position,
): Promise<MemberState["revisionGap"]> {
  if (status.raftAppliedIndex < newest.commitIndex || (status.header?.revision ?? 0) >= newest.revision)
    return undefined;
  // etcd reads its revision before its applied index, so only a later response is conclusive.
  const revision = (await probe.status()).value?.header?.revision ?? Infinity;
  return revision < newest.revision ? { revision, expected: newest.revision } : undefined;
}

async function slowWatchersOf(first: MemberState["metrics"], probe: MemberProbe | null): Promise<Observed<number>> {
  const countIn = ({ value, error }: MemberState["metrics"]): Observed<number> => {
    const count = value?.get("etcd_debugging_mvcc_slow_watcher_total");
    return count === undefined ? { error: error ?? "it does not report slow watchers" } : { value: count };
  };
  const before = countIn(first);
  if (before.value === undefined || before.value === 0) return before;
  await delay(resampleMs);
  const after = countIn(await probe!.metrics());
  return after.value === undefined ? after : { value: Math.min(before.value, after.value) };
}

/** Summarizes the key space, and descends while one prefix holds most of it. */
async function dominantPrefixes(reader: UsageReader, deadline: number): Promise<UsageSummary[]> {
  const summaries: UsageSummary[] = [];
  for (let prefix: Uint8Array = new Uint8Array(0); summaries.length < usageDepthMax;) {
    const result = await observe(
      reader.summary({ prefix, history: true, largest: largestKeysMax, serializable: true, deadline }),
    );
    if (result.value === undefined) {
      if (summaries.length === 0) throw new Error(result.error);
      break;
    }
    summaries.push(result.value);
    const [largest] = result.value.children;
    if (largest === undefined || weightOf(largest) < weightOf(summaries[0]!.total) / 2) break;
    prefix = largest.name;
  }
  return summaries;
}

/** Parses the alarms in the `errors` of Status responses. Unlike the Alarm RPC, Status needs no quorum. */
export function alarmsOf(errors: readonly string[]): Alarm[] {
  const alarms = new Map<string, Alarm>();
  for (const text of errors) {
    const [, id = "0", type] = /(?:memberID:\s*(\d+)\s+)?alarm:\s*(\w+)/.exec(text) ?? [];
    if (type !== undefined) alarms.set(`${id} ${type}`, { type, memberId: BigInt(id) });
  }
  return [...alarms.values()];
}
