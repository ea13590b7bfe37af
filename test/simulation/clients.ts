/**
 * Simulated key-value clients. Each performs one operation at a time, with a timeout, and records the response.
 * Responses are checked against the oracle immediately, and the whole history is checked for linearizability at the end
 * of the run.
 */
import {
  decodeDeleteRangeResponse,
  decodePutResponse,
  decodeRangeResponse,
  decodeTxnResponse,
  encodeDeleteRangeRequest,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  kvRpc,
  type DeleteRangeResponse,
  type KeyValue as Kv,
  type PutResponse,
  type RangeResponse,
  type ResponseOp,
  type TxnRequestInit,
  type TxnResponse,
} from "../../src/proto/index.js";
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import { isNoLeader, isNotAdmitted, isOverQuota } from "./calls.js";
import type { KeyValue, KvCall } from "./kv-model.js";
import { memberFor } from "./lease-clients.js";
import type { Call } from "./linearizability.js";
import type { SimulatedMember } from "./member.js";
import { describeDelete, describePut, describeRange, describeTxn, rejectedText } from "./oracle.js";
import type { MemberProcess } from "./process.js";
import type { Operation, OperationKind } from "./scenario.js";
import { callUnary, type UnaryCall } from "./streams.js";
import type { World } from "./world.js";

/** Values of etcd's Compare.CompareTarget. */
const target = { version: 0, mod: 2, value: 3 } as const;
const ok = 0;
/** gRPC's OutOfRange status: the revision is compacted or in the future. */
const outOfRange = 11;

const bytesOf = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, "latin1"));
const textOf = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");

/** The last state of a key that a client has seen. */
interface SeenKey {
  readonly value: string;
  readonly modRevision: number;
}

/** An encoded operation, with the guard and writes that describe it in the history. */
interface Request {
  readonly call: Pick<UnaryCall, "rpc" | "message"> & { readonly kind: "write" | "read" | "localRead" };
  readonly guard: KeyValue | null;
  readonly writes: readonly KeyValue[];
  /** The revision to read, for a historical read. */
  readonly revision?: number;
}

type Response = PutResponse | RangeResponse | DeleteRangeResponse | TxnResponse;

/** The content of a response, in a form common to all operations. */
interface OperationResult {
  readonly text: string;
  readonly revision: number;
  readonly succeeded: boolean;
  readonly observed: readonly KeyValue[];
  /** State of the keys after the operation, as far as the response reveals it. */
  readonly seen: readonly Kv[];
}

interface ClientCounts {
  answered: number;
  refused: number;
  unknown: number;
  /** Calls rejected because they required a leader and the member knew of none. */
  leaderless: number;
}

export class Clients {
  readonly #world: World;
  readonly #queues = new Map<number, Operation[]>();
  readonly #seen = new Map<string, SeenKey>();
  readonly history: Call<KvCall>[] = [];
  readonly counts: ClientCounts = { answered: 0, refused: 0, unknown: 0, leaderless: 0 };
  #busy = 0;
  /** The highest revision that any client has seen in a response. */
  #observedRevision = 0;

  constructor(world: World, operations: readonly Operation[]) {
    this.#world = world;
    for (const drawn of operations) {
      const operation = { ...drawn, value: drawn.value.padEnd(drawn.bytes ?? 0, "x") };
      const queue = this.#queues.get(operation.client);
      if (queue === undefined) this.#queues.set(operation.client, [operation]);
      else queue.push(operation);
    }
  }

  start(): void {
    for (const client of this.#queues.keys()) {
      this.#busy++;
      this.#next(client);
    }
  }

  /**
   * Drops queued operations that were scheduled before `atMs`, so that a client that was blocked for long can finish.
   */
  dropOperationsBefore(atMs: number): void {
    for (const [client, queue] of this.#queues)
      this.#queues.set(
        client,
        queue.filter((operation) => operation.atMs >= atMs),
      );
  }

  /** Whether every client has finished all of its operations. */
  get done(): boolean {
    return this.#busy === 0;
  }

  #next(client: number): void {
    const operation = this.#queues.get(client)!.shift();
    if (operation === undefined) {
      this.#busy--;
      return;
    }
    const { timeline, netRandom } = this.#world;
    timeline.at(Math.max(operation.atMs, timeline.now + netRandom.around(1)), () => {
      this.perform(operation, () => this.#next(client));
    });
  }

  /** Performs one operation and calls `done` with whether it got a successful response. */
  perform(operation: Operation, done: (success: boolean) => void): void {
    const { timeline } = this.#world;
    const member = memberFor(this.#world, operation.member);
    if (member === null) {
      this.counts.refused++;
      timeline.after(20, () => done(false));
      return;
    }
    new Attempt(this.#world, this, operation, member, done).start();
  }

  seen(key: string): SeenKey | undefined {
    return this.#seen.get(key);
  }

  noteSeen(kvs: readonly Kv[]): void {
    for (const { key, value, modRevision } of kvs) this.#seen.set(textOf(key), { value: textOf(value), modRevision });
  }

  get observedRevision(): number {
    return this.#observedRevision;
  }

  noteRevision(revision: number): void {
    this.#observedRevision = Math.max(this.#observedRevision, revision);
  }
}

/** One operation in flight. */
class Attempt {
  readonly #world: World;
  readonly #clients: Clients;
  readonly #operation: Operation;
  readonly #member: SimulatedMember;
  readonly #done: (success: boolean) => void;
  readonly #request: Request;
  #startMs = 0;
  /**
   * The highest revision that any client had seen when this operation started. A linearizable read must not be older.
   */
  #revisionMin = 0;
  /** The member's process when this operation started, and the highest revision that it had sent by then. */
  readonly #process: MemberProcess;
  readonly #servedRevision: number;
  readonly #wasQuarantined: boolean;

  constructor(
    world: World,
    clients: Clients,
    operation: Operation,
    member: SimulatedMember,
    done: (success: boolean) => void,
  ) {
    this.#world = world;
    this.#clients = clients;
    this.#operation = operation;
    this.#member = member;
    this.#process = member.process!;
    this.#servedRevision = this.#process.servedRevision;
    this.#wasQuarantined = member.marks.quarantine.read() !== null;
    this.#done = done;
    this.#request = requestOf(operation, clients);
  }

  start(): void {
    const { timeoutMs, needsLeader = false, cancels = false } = this.#operation;
    let result: OperationResult | null = null;
    const onReplySent = (reply: Reply, index: number): void => void (result = this.#checkReply(reply, index));
    this.#startMs = this.#world.timeline.now;
    this.#revisionMin = this.#clients.observedRevision;
    callUnary(this.#world, this.#member, { ...this.#call, timeoutMs, needsLeader, cancels, onReplySent }, (outcome) => {
      if (outcome.reply === null) this.#onFailure(outcome.rejected);
      else if (result !== null) this.#onSuccess(result);
      // A rejected call counts as not executed. If it was executed anyway, the history check will detect that.
      else this.#onFailure(isNotAdmitted(outcome.reply) || isOverQuota(outcome.reply));
    });
  }

  get #call(): Request["call"] {
    return this.#request.call;
  }

  /** Called when the reply leaves the member. Returns null for an error. */
  #checkReply(reply: Reply, index: number): OperationResult | null {
    const result = reply.code === ok ? this.#decode(reply) : null;
    if (result !== null) this.#check(result, index);
    else if (reply.code === outOfRange) this.#checkCompacted(reply);
    else if (isOverQuota(reply)) this.#checkOverQuota(index);
    else if (isNoLeader(reply)) this.#clients.counts.leaderless++;
    return result;
  }

  #decode(reply: Reply): OperationResult {
    return decodeResult(this.#operation.kind, this.#operation.keys, reply.message, this.#request);
  }

  /** Checks a response against the oracle. It must be correct even if it never reaches the client. */
  #check(result: OperationResult, index: number): void {
    const { oracle } = this.#world.checker;
    const { kind } = this.#call;
    const { name } = this.#member;
    this.#checkEndpoint(result);
    if (kind === "write") {
      const expected = oracle.expectedResponse(index);
      if (expected === undefined)
        this.#world.fail("respond after apply", `${name} responds to a write that is not committed`);
      if (expected.text !== result.text || expected.revision !== result.revision) {
        this.#failWrongResult(result, `${expected.text} at ${expected.revision}`);
      }
      return;
    }
    if (result.revision > oracle.revision) this.#failWrongResult(result, `a revision up to ${oracle.revision}`);
    const ranges = this.#operation.keys.map((key) => oracle.rangeAt(key, this.#request.revision ?? result.revision));
    const expected = this.#operation.kind === "getTwo" ? `txn(true:${ranges.join()})` : ranges[0]!;
    if (result.text !== expected) this.#failWrongResult(result, expected);
    if (kind === "read" && result.revision < this.#revisionMin) {
      this.#world.fail(
        "linearizable read",
        `${name} reads at revision ${result.revision}, but a client had already seen ${this.#revisionMin}`,
      );
    }
  }

  /** Checks that all responses of a process come from one state that only moves forward, and that it may serve. */
  #checkEndpoint({ revision }: OperationResult): void {
    const { name, process } = this.#member;
    if (this.#wasQuarantined) this.#world.fail("a quarantined member serves no keys", name);
    if (process !== this.#process) return;
    if (revision < this.#servedRevision)
      this.#world.fail(
        "revisions never go back on one connection",
        `${name}: ${revision} after ${this.#servedRevision}`,
      );
    process.servedRevision = Math.max(process.servedRevision, revision);
  }

  /** Checks that a historical read is rejected only if its revision has been compacted. */
  #checkCompacted({ text }: Reply): void {
    const { compactRevision } = this.#world.checker.oracle;
    if ((this.#request.revision ?? Infinity) < compactRevision) return;
    this.#world.fail("correct responses", `${this.#member.name}: revision ${this.#request.revision}: ${text}`);
  }

  #checkOverQuota(index: number): void {
    const expected = this.#world.checker.oracle.expectedResponse(index)?.text;
    if (expected === rejectedText) return this.#world.faultCounts.note("write refused by a quota");
    const { keys, value } = this.#operation;
    this.#world.fail(
      "correct responses",
      `${this.#member.name}: ${keys.join()} ${value} is within the quota: ${expected}`,
    );
  }

  #failWrongResult(result: OperationResult, expected: string): never {
    const what = `${this.#operation.kind} ${this.#operation.keys.join()}`;
    this.#world.fail(
      "correct responses",
      `${this.#member.name}: ${what}: ${result.text} at ${result.revision}, not ${expected}`,
    );
  }

  #onSuccess(result: OperationResult): void {
    this.#clients.noteRevision(result.revision);
    this.#clients.noteSeen(result.seen);
    const isPast = this.#request.revision !== undefined;
    if (this.#call.kind !== "localRead" && !isPast) this.#record(this.#world.timeline.now, result);
    this.#clients.counts.answered++;
    this.#finish("ok", result);
  }

  /** Ends the operation after an error or a timeout. `rejected` means that it was certainly not executed. */
  #onFailure(rejected: boolean): void {
    if (rejected) this.#clients.counts.refused++;
    else {
      this.#clients.counts.unknown++;
      if (this.#call.kind === "write") this.#record(Infinity, null);
    }
    this.#finish(rejected ? "refused" : "unknown", null);
  }

  #record(end: number, result: OperationResult | null): void {
    const { guard, writes } = this.#request;
    this.#clients.history.push({ begin: this.#startMs, end, op: { guard, writes, response: result } });
  }

  #finish(outcome: "ok" | "refused" | "unknown", result: OperationResult | null): void {
    const { kind, keys, value } = this.#operation;
    this.#world.trace?.call({
      member: this.#member.name,
      text: `${kind} ${keys.join()} ${value}: ${result === null ? outcome : `${result.text} at ${result.revision}`}`,
      beginMs: this.#startMs,
      outcome,
    });
    this.#done(outcome === "ok");
  }
}

function write(rpc: UnaryCall["rpc"], message: Uint8Array): Request["call"] {
  return { kind: "write", rpc, message };
}

const equal = 0;

/** Builds a transaction that puts the value if the comparison holds, and reads the key otherwise. */
function swap(operation: Operation, compare: TxnRequestInit["compare"]): Request["call"] {
  const [key, value] = [bytesOf(operation.keys[0]!), bytesOf(operation.value)];
  return write(
    kvRpc.Txn,
    encodeTxnRequest({
      compare,
      success: [{ request: { case: "requestPut", value: { key, value, prevKv: true } } }],
      failure: [{ request: { case: "requestRange", value: { key } } }],
    }),
  );
}

function requestOf(operation: Operation, clients: Clients): Request {
  const { kind, keys, value } = operation;
  const name = keys[0]!;
  const key = bytesOf(name);
  const puts: readonly KeyValue[] = keys.map((each) => [each, value]);
  const none = { guard: null, writes: [] };
  switch (kind) {
    case "put":
      return {
        call: write(kvRpc.Put, encodePutRequest({ key, value: bytesOf(value), prevKv: true })),
        guard: null,
        writes: puts,
      };
    case "delete":
      return {
        call: write(kvRpc.DeleteRange, encodeDeleteRangeRequest({ key, prevKv: true })),
        guard: null,
        writes: [[name, null]],
      };
    case "get":
    case "localGet": {
      const serializable = kind === "localGet";
      const message = encodeRangeRequest({ key, serializable });
      return {
        call: { kind: serializable ? "localRead" : "read", rpc: kvRpc.Range, message },
        ...none,
      };
    }
    case "getOld": {
      const revision = Math.max(1, clients.observedRevision - (operation.back ?? 0));
      const message = encodeRangeRequest({ key, revision });
      return { call: { kind: "read", rpc: kvRpc.Range, message }, revision, ...none };
    }
    case "getTwo": {
      const success = keys.map((each) => ({
        request: { case: "requestRange" as const, value: { key: bytesOf(each) } },
      }));
      return {
        call: { kind: "read", rpc: kvRpc.Txn, message: encodeTxnRequest({ success }) },
        ...none,
      };
    }
    case "putTwo": {
      const success = keys.map((each) => ({
        request: { case: "requestPut" as const, value: { key: bytesOf(each), value: bytesOf(value), prevKv: true } },
      }));
      return { call: write(kvRpc.Txn, encodeTxnRequest({ success })), guard: null, writes: puts };
    }
    default:
      return swapOf(kind, operation, clients.seen(name), puts);
  }
}

function swapOf(
  kind: OperationKind,
  operation: Operation,
  seen: SeenKey | undefined,
  writes: readonly KeyValue[],
): Request {
  const name = operation.keys[0]!;
  const key = bytesOf(name);
  if (kind === "create" || seen === undefined) {
    const compare = [
      { result: equal, target: target.version, key, targetUnion: { case: "version" as const, value: 0 } },
    ];
    return { call: swap(operation, compare), guard: [name, null], writes };
  }
  const compare =
    kind === "swapRevision"
      ? {
          result: equal,
          target: target.mod,
          key,
          targetUnion: { case: "modRevision" as const, value: seen.modRevision },
        }
      : {
          result: equal,
          target: target.value,
          key,
          targetUnion: { case: "value" as const, value: bytesOf(seen.value) },
        };
  return { call: swap(operation, [compare]), guard: [name, seen.value], writes };
}

/** Returns each key with its value in `kvs`, or with null if it is absent. */
function observedIn(keys: readonly string[], kvs: readonly Kv[]): KeyValue[] {
  return keys.map((key) => {
    const found = kvs.find((kv) => textOf(kv.key) === key);
    return [key, found === undefined ? null : textOf(found.value)];
  });
}

function prevKvs(responses: readonly ResponseOp[]): Kv[] {
  return responses.flatMap(({ response }) =>
    response?.case === "responsePut" && response.value.prevKv !== undefined ? [response.value.prevKv] : [],
  );
}
function rangedKvs(responses: readonly ResponseOp[]): Kv[] {
  return responses.flatMap(({ response }) => (response?.case === "responseRange" ? response.value.kvs : []));
}

/** Returns the state of the keys after `writes` succeeded. */
function written(writes: readonly KeyValue[], modRevision: number): Kv[] {
  return writes.flatMap(([key, value]) =>
    value === null
      ? []
      : [{ key: bytesOf(key), value: bytesOf(value), modRevision, createRevision: 0, version: 0, lease: 0n }],
  );
}

function decodeResult(
  kind: OperationKind,
  keys: readonly string[],
  message: Uint8Array,
  request: Request,
): OperationResult {
  const revisionOf = (response: Response): number => response.header?.revision ?? 0;
  switch (kind) {
    case "put": {
      const response = decodePutResponse(message, 0, message.length);
      const before = response.prevKv === undefined ? [] : [response.prevKv];
      const revision = revisionOf(response);
      const seen = written(request.writes, revision);
      return { text: describePut(response), revision, succeeded: true, observed: observedIn(keys, before), seen };
    }
    case "delete": {
      const response = decodeDeleteRangeResponse(message, 0, message.length);
      const observed = observedIn(keys, response.prevKvs);
      return { text: describeDelete(response), revision: revisionOf(response), succeeded: true, observed, seen: [] };
    }
    case "getOld": {
      const response = decodeRangeResponse(message, 0, message.length);
      return { text: describeRange(response), revision: revisionOf(response), succeeded: true, observed: [], seen: [] };
    }
    case "get":
    case "localGet": {
      const response = decodeRangeResponse(message, 0, message.length);
      const observed = observedIn(keys, response.kvs);
      const revision = revisionOf(response);
      return { text: describeRange(response), revision, succeeded: true, observed, seen: response.kvs };
    }
    default: {
      const response = decodeTxnResponse(message, 0, message.length);
      const { succeeded, responses } = response;
      const [before, found] = [prevKvs(responses), rangedKvs(responses)];
      const wrote = succeeded && kind !== "getTwo";
      const revision = revisionOf(response);
      const seen = wrote ? written(request.writes, revision) : found;
      const observed = observedIn(keys, wrote ? before : found);
      return { text: describeTxn(response), revision, succeeded, observed, seen };
    }
  }
}
