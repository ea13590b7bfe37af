/**
 * Tells whether a backup or snapshot is of the running cluster. IDs alone cannot: a restored cluster has new IDs and the
 * same data, and two clusters with the same configuration have the same IDs. So the writes are compared first.
 */
import { quoteBytes } from "../../../platform/base/index.js";
import { EtcdError, GrpcCode } from "../../../proto/errors/index.js";
import { clusterRpc } from "../../../proto/index.js";
import type { OldRevisions } from "./old-revisions.js";
import type { Sample, Summary } from "./stored-events.js";

const memberListTimeoutMs = 10_000;

const isDenied = (error: unknown): boolean => error instanceof EtcdError && error.code === GrpcCode.PermissionDenied;

/** Returns whether the cluster has made the same write, or undefined if that can no longer be told. */
async function hasWrite(cluster: OldRevisions, sample: Sample, oldest: number): Promise<boolean | undefined> {
  const { createRevision, modRevision, sha256 } = sample;
  const kv = await cluster.keyAt(Buffer.from(sample.key, "base64"), Math.max(modRevision, oldest)).catch((error) => {
    if (isDenied((error as Error).cause)) return "denied" as const;
    throw error;
  });
  if (typeof kv === "string") return undefined;
  if (kv?.modRevision === modRevision) return kv.createRevision === createRevision && sha256Of(kv.value) === sha256;
  if (modRevision >= oldest) return false;
  // The write has been compacted. But a key that has existed ever since must have been created at the same revision.
  return kv !== undefined && kv.createRevision <= modRevision && kv.createRevision !== createRevision
    ? false
    : undefined;
}

/** Returns the IDs of the members that the user may know, in hexadecimal. */
async function memberIdsOf(cluster: OldRevisions, respondingId: bigint): Promise<string[]> {
  const options = { deadline: performance.now() + memberListTimeoutMs };
  const { members } = await cluster.client.invoke(clusterRpc.MemberList, {}, options).catch((error: unknown) => {
    if (isDenied(error)) return { members: [] };
    throw error;
  });
  return [respondingId, ...members.map(({ ID }) => ID)].map((id) => id.toString(16));
}

/** Returns the evidence that the source is of another cluster, or null. Throws CommandError or EtcdError. */
export async function foreignEvidence(cluster: OldRevisions, { samples, memberIds }: Summary): Promise<string | null> {
  const { oldest, newest, memberId } = await cluster.bounds();
  let sharesWrite = false;
  for (const sample of samples.filter(({ modRevision }) => modRevision <= newest)) {
    const isShared = await hasWrite(cluster, sample, oldest);
    const key = quoteBytes(Buffer.from(sample.key, "base64"));
    if (isShared === false) return `this cluster did not make its write to ${key} at revision ${sample.modRevision}`;
    sharesWrite ||= isShared === true;
  }
  if (sharesWrite || memberIds.length === 0) return null;
  const sharesMember = (await memberIdsOf(cluster, memberId)).some((id) => memberIds.includes(id));
  return sharesMember ? null : "it has other members, and none of the writes that were compared is in this cluster";
}

/** Loads node:crypto on first use, because it would slow the start of every command. */
function sha256Of(value: Uint8Array): string {
  return process.getBuiltinModule("node:crypto").createHash("sha256").update(value).digest("base64");
}
