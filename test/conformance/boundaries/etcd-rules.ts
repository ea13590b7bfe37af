/** States which cases etcd cannot be sent, and which parts of the outcomes must equal etcd's. */
import { isDeepStrictEqual } from "node:util";
import { isUtf8 } from "node:buffer";
import { isJsonList, isJsonObject, type Json, type JsonObject } from "../../support/index.js";
import { reduced } from "../reduced.js";
import { isFields, valuesOf, type Fields } from "./message.js";
import { noOutcome, type Outcome, type Step } from "./session.js";

export const isExtension = ({ method }: Step): boolean =>
  !/^\/(etcdserverpb|v3\w+|grpc\.health\.v1)\./.test(method.path);

const lastOf = (request: Fields, name: string): ReturnType<typeof valuesOf>[number] | undefined =>
  valuesOf(request, name).at(-1);
const numberOf = (request: Fields, name: string): bigint => (lastOf(request, name) ?? 0n) as bigint;

/** Returns whether the request would make etcd panic or exit. etcd-ts must return an error instead. */
export function stopsEtcd({ method }: Step, request: Fields): boolean {
  switch (method.name) {
    case "UserAdd":
    case "RoleAdd":
      return ((lastOf(request, "name") as Buffer | undefined)?.length ?? 0) > 32_768;
    case "Alarm":
      return BigInt.asUintN(32, numberOf(request, "action")) > 2n;
    case "MemberUpdate": {
      const urls = valuesOf(request, "peerURLs") as Buffer[];
      return urls.length === 0 || urls.some((url) => !isUtf8(url) || !/^http:[^\0\r]*$/.test(url.toString()));
    }
    default:
      return false;
  }
}

/** Returns whether two single servers would lose their quorum, or would store different keys. */
export function separatesServers({ method }: Step, request: Fields): boolean {
  if (method.name === "MemberAdd") return numberOf(request, "isLearner") === 0n;
  // Without a lease, the server grants one with a random ID, which becomes part of the stored key.
  if (method.name === "Proclaim") {
    const leader = lastOf(request, "leader");
    return isFields(leader) && numberOf(leader, "lease") === 0n;
  }
  return (method.name === "Lock" || method.name === "Campaign") && numberOf(request, "lease") === 0n;
}

/** Methods whose responses describe the server's files, or hold IDs, tokens or TTLs that depend on the time. */
const incomparable = /^(Member|Snapshot$|Status$|Hash$|Authenticate$|LeaseLeases$)/;

/** Sorts the keys of each range. The order of ties is unspecified. */
function withSortedKeys(value: Json): Json {
  if (isJsonList(value)) return value.map(withSortedKeys);
  if (!isJsonObject(value)) return value;
  const sorted = (kvs: Json): Json => (kvs as JsonObject[]).map((kv) => JSON.stringify(kv)).toSorted();
  return Object.fromEntries(
    Object.entries(value).map(([name, field]) => [name, name === "kvs" ? sorted(field) : withSortedKeys(field)]),
  );
}

function comparable({ method, label }: Step, request: Fields, { code, message, body }: Outcome): Outcome {
  // Go's protobuf library varies its spaces on purpose.
  const status = { code, message: message.replaceAll("\u00a0", " ") };
  // The column of a JSON error depends on the length of a member ID.
  if (/^(Member|MoveLeader)/.test(method.name)) status.message = status.message.replace(/line 1:\d+/, "");
  if (incomparable.test(method.name)) return { ...status, body: {} };
  const kept = { ...reduced(body) };
  if (method.name === "LeaseTimeToLive") kept["TTL"] = Math.sign(Number(kept["TTL"] ?? 0));
  if (method.name === "LeaseGrant" && numberOf(request, "ID") === 0n) delete kept["ID"];
  return { ...status, body: label.includes("sort_") ? (withSortedKeys(kept) as JsonObject) : kept };
}

/** Describes how our outcome differs from etcd's, or returns null if it does not. */
export function differenceOf(step: Step, request: Fields, etcd: Outcome, ours: Outcome): string | null {
  if (etcd === noOutcome || ours === noOutcome) return null;
  // etcd proposes these queries, so it limits their size. etcd-ts reports that the name does not exist.
  if (step.method.name.endsWith("Get") && etcd.message.endsWith("too large") && ours.code !== 0) return null;
  // A documented difference: etcd rejects a read whose token is from a later auth revision.
  if (step.label.includes("KV/Range token revision") && etcd.message.includes("is old") && ours.code === 0) return null;
  const [expected, actual] = [comparable(step, request, etcd), comparable(step, request, ours)];
  if (isDeepStrictEqual(expected, actual)) return null;
  const shown = (outcome: Outcome): string =>
    JSON.stringify(outcome)
      .replaceAll(/(.{1,4}?)\1{20,}/g, "$1…")
      .slice(0, 600);
  return `\n  etcd: ${shown(expected)}\n  ours: ${shown(actual)}`;
}
