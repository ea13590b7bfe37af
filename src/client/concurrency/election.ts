/** Implements the v3electionpb.Election service. */
import {
  ErrElectionLeaderMissing,
  ErrElectionNoLeader,
  ErrElectionNotLeader,
  ErrElectionSessionExpired,
  ErrWithdrawn,
  EtcdError,
} from "../../proto/errors/index.js";
import { EventType } from "../../proto/index.js";
import type {
  CampaignRequest,
  CampaignResponseInit,
  KeyValue,
  LeaderKey,
  LeaderRequest,
  LeaderResponseInit,
  ProclaimRequest,
  ProclaimResponseInit,
  ResignRequest,
  ResignResponseInit,
  ResponseHeader,
} from "../../proto/index.js";
import type { ConcurrencyClient } from "./client.js";
import { Contender, resolveLease } from "./contender.js";
import { contendersOf, deleteIfCreatedAt, oldest, putIfCreatedAt } from "./requests.js";

interface Announcement {
  readonly header: ResponseHeader | undefined;
  readonly kv: KeyValue;
}

/** Resolves when the caller is the leader. A repeated campaign keeps its place in the queue, with the new value. */
export async function campaign(client: ConcurrencyClient, request: CampaignRequest): Promise<CampaignResponseInit> {
  const { name, value } = request;
  const lease = await resolveLease(client, request.lease);
  const contender = new Contender(client, { name, lease, value, ErrLost: ErrElectionSessionExpired });
  const { key, revision, joined } = await contender.acquire();
  return { header: joined, leader: { name, key, rev: revision, lease } };
}

/** Updates the leader's value. */
export async function proclaim(client: ConcurrencyClient, request: ProclaimRequest): Promise<ProclaimResponseInit> {
  const { key, rev, lease } = await candidateOf(client, request);
  const { header, succeeded } = await client.txn(putIfCreatedAt(rev, { key, value: request.value, lease }));
  if (!succeeded) throw new ErrElectionNotLeader();
  return { header };
}

/** Gives up leadership or candidacy. */
export async function resign(client: ConcurrencyClient, request: ResignRequest): Promise<ResignResponseInit> {
  const { key, rev } = await candidateOf(client, request);
  return { header: (await client.txn(deleteIfCreatedAt(rev, key))).header };
}

/** Returns the candidate that a request names. As in etcd, lease 0 causes a grant even if the call needs no lease. */
async function candidateOf(client: ConcurrencyClient, request: ProclaimRequest | ResignRequest): Promise<LeaderKey> {
  if (request.leader === undefined) throw new ErrElectionLeaderMissing();
  return { ...request.leader, lease: await resolveLease(client, request.leader.lease) };
}

/** Returns the current leader. */
export async function leader(client: ConcurrencyClient, request: LeaderRequest): Promise<LeaderResponseInit> {
  const { header, kvs } = await client.range(oldest(contendersOf(request.name)));
  if (kvs.length === 0) throw new ErrElectionNoLeader();
  return { header, kv: kvs[0] };
}

/** Yields the current leader, every later leader, and each value they proclaim. Returns if a watch ends. */
export async function* leaders(client: ConcurrencyClient, name: Uint8Array): AsyncGenerator<Announcement> {
  while ((yield* leadership(client, name)) === "leader left");
}

/** Yields the values of one leader: the current one, or during a vacancy the first to appear. */
async function* leadership(
  client: ConcurrencyClient,
  name: Uint8Array,
): AsyncGenerator<Announcement, "leader left" | "watch ended"> {
  const queue = contendersOf(name);
  const found = await client.range(oldest(queue));
  let key = found.kvs[0]?.key;
  if (key !== undefined) yield { header: found.header, kv: found.kvs[0]! };
  const watch = client.watch({ ...(key ? { key } : queue), startRevision: (found.header?.revision ?? 0) + 1 });
  for await (const { header, events, canceled, compactRevision } of watch) {
    if (canceled || compactRevision !== 0) break;
    for (const { type, kv } of events) {
      if (kv === undefined || (key !== undefined && Buffer.compare(kv.key, key) !== 0)) continue;
      if (type === EventType.DELETE) return "leader left";
      // A leader that fills a vacancy is reported at the revision of its election.
      yield { header: key === undefined && header ? { ...header, revision: kv.modRevision } : header, kv };
      key ??= kv.key;
    }
  }
  return "watch ended";
}

/** Serves Observe. As in etcd, a failure ends the stream without an error. A withdrawal is reported, for failover. */
export async function* observe(client: ConcurrencyClient, request: LeaderRequest): AsyncGenerator<LeaderResponseInit> {
  try {
    yield* leaders(client, request.name);
  } catch (error) {
    if (error instanceof ErrWithdrawn || !(error instanceof EtcdError)) throw error;
  }
}
