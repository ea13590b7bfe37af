/**
 * Divides the latency of one put at the leader into consecutive stages, at the system calls on its critical path. No
 * other request may be in flight. Messages that carry the value are recognized by their size.
 */
import type { SystemCall } from "./system-calls.js";

export const serverStages = {
  request: "client's timer and send, until the server has read the request",
  propose: "until the WAL write starts",
  sync: "WAL write and fdatasync",
  apply: "commit and apply, until the response is sent",
  response: "until the client has read the response",
} as const;

export const clusterStages = {
  request: "client's timer and send, until the leader has read the request",
  propose: "leader: until it sends the entry to the faster follower",
  replicate: "until the follower has read the entry",
  append: "follower: until the WAL write starts",
  sync: "follower: WAL write and fdatasync",
  acknowledge: "follower: until it sends the acknowledgment",
  acknowledged: "until the leader has read the acknowledgment",
  quorum: "leader: remaining wait for its own fdatasync",
  apply: "leader: commit and apply, until the response is sent",
  response: serverStages.response,
} as const;

export interface TracedPut {
  readonly dueUs: number;
  readonly respondedUs: number;
  /** The calls of all members during the put, ordered by their end. */
  readonly calls: readonly SystemCall[];
}

export interface Topology {
  readonly leaderPid: number;
  readonly followerPids: readonly number[];
  /** The leader's client port. */
  readonly port: number;
  readonly valueBytes: number;
}

/** Returns the duration of each stage in µs, in the order of the tables above, or null if a call is missing. */
export function stageDurations(put: TracedPut, topology: Topology): number[] | null {
  const { leaderPid, port, valueBytes } = topology;
  const toClient = put.calls.filter(({ channel }) => channel.kind === "socket" && channel.localPort === port);
  const request = toClient.find(({ operation, bytes }) => operation === "read" && bytes >= valueBytes);
  if (request === undefined) return null;
  const wal = walWriteOf(put, leaderPid, request.endUs);
  const inner = topology.followerPids.length === 0 ? wal : replicationOf(put, topology, wal?.[1] ?? Infinity);
  if (inner === null) return null;
  // Earlier writes to the client are HTTP/2 control frames.
  const response = toClient.find(({ operation, beginUs }) => operation === "write" && beginUs >= inner.at(-1)!);
  if (response === undefined) return null;
  const times = [put.dueUs, request.endUs, ...inner, response.beginUs, put.respondedUs];
  return times.slice(1).map((us, i) => us - times[i]!);
}

/** Returns when a member started its first WAL write after `afterUs`, and when that write was durable. */
function walWriteOf({ calls }: TracedPut, pid: number, afterUs: number): [number, number] | null {
  const wal = calls.filter((call) => call.pid === pid && call.channel.kind === "wal" && call.beginUs >= afterUs);
  const write = wal.find(({ operation }) => operation === "write");
  const sync = wal.find(({ operation, beginUs }) => operation === "sync" && beginUs >= (write?.endUs ?? Infinity));
  return write === undefined || sync === undefined ? null : [write.beginUs, sync.endUs];
}

/** Returns the times along the path through the faster follower, and the time at which two members had the entry. */
function replicationOf(put: TracedPut, topology: Topology, leaderDurableUs: number): number[] | null {
  const [faster, slower] = topology.followerPids
    .map((pid) => followerPathOf(put, pid, topology))
    .filter((path) => path !== null)
    .sort((a, b) => a.at(-1)! - b.at(-1)!);
  if (faster === undefined) return null;
  return [...faster, Math.max(faster.at(-1)!, Math.min(leaderDurableUs, slower?.at(-1) ?? Infinity))];
}

function followerPathOf(put: TracedPut, pid: number, { leaderPid, valueBytes }: Topology): number[] | null {
  const socketCalls = (of: number, operation: SystemCall["operation"]): SystemCall[] =>
    put.calls.filter((call) => call.pid === of && call.operation === operation && call.channel.kind === "socket");
  const received = socketCalls(pid, "read").find(({ bytes }) => bytes >= valueBytes);
  if (received === undefined) return null;
  const sent = socketCalls(leaderPid, "write").find((call) => call.bytes >= valueBytes && areConnected(call, received));
  const wal = walWriteOf(put, pid, received.endUs);
  if (sent === undefined || wal === null) return null;
  for (const ack of socketCalls(pid, "write").filter(({ beginUs }) => beginUs >= wal[1])) {
    const read = socketCalls(leaderPid, "read").find((call) => call.endUs >= ack.beginUs && areConnected(call, ack));
    if (read !== undefined) return [sent.beginUs, received.endUs, ...wal, ack.beginUs, read.endUs];
  }
  return null;
}

/** Returns whether two calls are on the two ends of one connection. */
function areConnected({ channel: a }: SystemCall, { channel: b }: SystemCall): boolean {
  return a.kind === "socket" && b.kind === "socket" && a.localPort === b.remotePort && a.remotePort === b.localPort;
}
