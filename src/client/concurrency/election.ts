/** Implements the v3electionpb.Election service. */
import {
  ErrElectionLeaderMissing,
  ErrElectionNoLeader,
  ErrElectionNotLeader,
  ErrWithdrawn,
  EtcdError,
} from "../../proto/errors/index.js";
import { rangesOf } from "../../proto/index.js";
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
import {
  contenderKey,
  contendersOf,
  createIfAbsent,
  createRevisionOf,
  deleteIfCreatedAt,
  oldest,
  putIfCreatedAt,
} from "./requests.js";
import { isDelete, leaseOf, waitForOlder, watchError } from "./wait.js";

/** A candidate's key. Its owner may change it as long as its create revision is still `rev`. */
type CandidateKey = Pick<LeaderKey, "key" | "rev" | "lease">;

/** Resolves when the caller is the leader. An existing candidate proclaims the new value and keeps its position. */
export async function campaign(
  client: ConcurrencyClient,
  { name, lease, value }: CampaignRequest,
): Promise<CampaignResponseInit> {
  const id = await leaseOf(client, lease);
  const key = contenderKey(name, id);
  const response = await client.txn(createIfAbsent({ key, lease: id, value }));
  const candidate: CandidateKey = { key, rev: createRevisionOf(response), lease: id };
  if (!response.succeeded) {
    const before = rangesOf(response)[0]!.kvs[0]?.value ?? new Uint8Array(0);
    if (Buffer.compare(before, value) !== 0) await updateCandidateValue(client, candidate, value);
  }
  try {
    await waitForOlder(client, name, candidate.rev - 1);
  } catch (error) {
    // A caller that has canceled must not be elected. Report the original error even if the cleanup fails.
    if (client.isCanceled) await deleteCandidateKey(client, candidate).catch(() => {});
    throw error;
  }
  return { header: response.header, leader: { name, ...candidate } };
}

/** Updates the leader's value. */
export async function proclaim(
  client: ConcurrencyClient,
  { leader, value }: ProclaimRequest,
): Promise<ProclaimResponseInit> {
  if (leader === undefined) throw new ErrElectionLeaderMissing();
  const { key, rev } = leader;
  return { header: await putCandidateValue(client, { key, rev, lease: await leaseOf(client, leader.lease) }, value) };
}

/** Gives up leadership or candidacy. Has no effect if that has already ended. */
export async function resign(client: ConcurrencyClient, { leader }: ResignRequest): Promise<ResignResponseInit> {
  if (leader === undefined) throw new ErrElectionLeaderMissing();
  await leaseOf(client, leader.lease);
  return { header: await deleteCandidateKey(client, leader) };
}

/** Returns the current leader. */
export async function leader(client: ConcurrencyClient, { name }: LeaderRequest): Promise<LeaderResponseInit> {
  const { header, kvs } = await client.range(oldest(contendersOf(name)));
  const kv = kvs[0];
  if (kv === undefined) throw new ErrElectionNoLeader();
  return { header, kv };
}

/** Yields the current leader, every later leader, and each value they proclaim. Returns if a watch ends. */
export async function* leaders(client: ConcurrencyClient, name: Uint8Array): AsyncGenerator<Elected> {
  while (!client.isCanceled) {
    const elected = await currentOrNext(client, name);
    if (elected === undefined) return;
    yield elected;
    const watch = client.watch({ key: elected.kv.key, startRevision: (elected.header?.revision ?? 0) + 1 });
    if (!(yield* proclamations(watch))) return;
  }
}

/** Yields `leaders`. As in etcd, a failed read or watch ends the stream without an error, unless the member withdrew. */
export async function* observe(client: ConcurrencyClient, { name }: LeaderRequest): AsyncGenerator<LeaderResponseInit> {
  try {
    yield* leaders(client, name);
  } catch (error) {
    if (!(error instanceof EtcdError) || error instanceof ErrWithdrawn) throw error;
  }
}

interface Elected {
  readonly header: ResponseHeader | undefined;
  readonly kv: KeyValue;
}

/** Returns the current leader, or waits for the first one. Returns undefined if the watch ends first. */
async function currentOrNext(client: ConcurrencyClient, name: Uint8Array): Promise<Elected | undefined> {
  const contenders = contendersOf(name);
  const { header, kvs } = await client.range(oldest(contenders));
  if (kvs[0] !== undefined) return { header, kv: kvs[0] };
  const startRevision = header?.revision ?? 0;
  for await (const response of client.watch({ ...contenders, startRevision })) {
    if (watchError(response) !== undefined) return undefined;
    const kv = response.events.find((event) => !isDelete(event))?.kv;
    // One response may contain several puts, so the watch on this leader must start right after the leader's own put.
    if (kv !== undefined) return { header: response.header && { ...response.header, revision: kv.modRevision }, kv };
  }
  return undefined;
}

/** Yields the leader's proclamations. Returns true when its key is deleted, or false if the watch ends. */
async function* proclamations(watch: ReturnType<ConcurrencyClient["watch"]>): AsyncGenerator<Elected, boolean> {
  for await (const response of watch) {
    // A canceled watch does not close its stream.
    if (watchError(response) !== undefined) return false;
    const { header, events } = response;
    for (const event of events) {
      if (isDelete(event)) return true;
      if (event.kv !== undefined) yield { header, kv: event.kv };
    }
  }
  return false;
}

/** Updates a candidate's value. If that fails, the candidacy is withdrawn. */
async function updateCandidateValue(
  client: ConcurrencyClient,
  candidate: CandidateKey,
  value: Uint8Array,
): Promise<void> {
  try {
    await putCandidateValue(client, candidate, value);
  } catch (error) {
    if (!(error instanceof ErrElectionNotLeader)) await deleteCandidateKey(client, candidate).catch(() => {});
    throw error;
  }
}

async function putCandidateValue(
  client: ConcurrencyClient,
  { key, rev, lease }: CandidateKey,
  value: Uint8Array,
): Promise<ResponseHeader | undefined> {
  const { succeeded, header } = await client.txn(putIfCreatedAt(rev, { key, value, lease }));
  if (!succeeded) throw new ErrElectionNotLeader();
  return header;
}

async function deleteCandidateKey(
  client: ConcurrencyClient,
  { key, rev }: CandidateKey,
): Promise<ResponseHeader | undefined> {
  return (await client.txn(deleteIfCreatedAt(rev, key))).header;
}
