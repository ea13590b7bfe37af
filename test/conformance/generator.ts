/**
 * Generates the random operation sequence of one run. The sequence depends only on the seed and the store's revision,
 * so a seed reproduces the same requests as long as etcd returns the same responses.
 */
import { base64, Prng, type Json, type JsonObject } from "../support/index.js";
import { someHttp } from "./generate-http.js";
import { bulkTxn, someDelete, somePut, someRange, someTxn, type Context } from "./generate-kv.js";
import {
  CompactionPoints,
  everyTimeToLive,
  pollWatches,
  someLeaseCall,
  someLiveWatches,
  someWatch,
} from "./generate-history.js";
import { someRaw } from "./generate-raw.js";
import { toRandomJson } from "./json-style.js";
import type { GatewayOperation, Operation, RpcName } from "./operation.js";
import { int64Max, int64Min, someKey, someRevision } from "./random-fields.js";

const gatewayPaths: Readonly<Partial<Record<RpcName, string>>> = {
  "etcdserverpb.KV/Range": "/v3/kv/range",
  "etcdserverpb.KV/Put": "/v3/kv/put",
  "etcdserverpb.KV/DeleteRange": "/v3/kv/deleterange",
  "etcdserverpb.KV/Txn": "/v3/kv/txn",
  "etcdserverpb.KV/Compact": "/v3/kv/compaction",
  "etcdserverpb.Lease/LeaseGrant": "/v3/lease/grant",
  "etcdserverpb.Lease/LeaseRevoke": "/v3/lease/revoke",
  "etcdserverpb.Lease/LeaseLeases": "/v3/lease/leases",
  "etcdserverpb.Lease/LeaseTimeToLive": "/v3/lease/timetolive",
  "etcdserverpb.Maintenance/Status": "/v3/maintenance/status",
  "etcdserverpb.Maintenance/HashKV": "/v3/maintenance/hashkv",
  "etcdserverpb.Maintenance/Alarm": "/v3/maintenance/alarm",
  "etcdserverpb.Cluster/MemberList": "/v3/cluster/member/list",
};

/** The limits that the members were started with. */
export interface Limits {
  readonly requestBytes: number;
  readonly txnOps: number;
}

/** etcd's defaults. */
export const defaultLimits: Limits = { requestBytes: 1_572_864, txnOps: 128 };

/** Number of bytes by which gRPC's receive limit exceeds the request size limit. */
const receiveExtraBytes = 524_288;

/**
 * Number of operations between polls of the long-lived watches. It is small enough that etcd can buffer the resulting
 * events.
 */
const watchPollEvery = 20;

interface AlarmPair {
  readonly memberID: string;
  readonly alarm: number;
}

/**
 * Returns a RangeStream request, never with a sort target but no sort order. In that case etcd 3.7.4 sorts each message
 * and resumes after the key that sorted last, so it skips keys or repeats them forever. etcd-ts fails the call.
 */
const someStreamed = (context: Context): JsonObject => {
  const { sort_target, ...rest } = someRange(context) as JsonObject & { sort_target?: Json };
  const hasOrder = rest["sort_order"] !== undefined && rest["sort_order"] !== 0;
  return hasOrder && sort_target !== undefined ? { ...rest, sort_target } : rest;
};

/** Generates operations one at a time. */
export class Generator {
  readonly #prng: Prng;
  readonly #memberId: string;
  readonly #limits: Limits;
  readonly #activeAlarms: AlarmPair[] = [];
  #sinceAlarm = 0;
  readonly #compactions = new CompactionPoints();
  /** Operations to return before generating new ones. */
  #queued: Operation[] = [];
  #last: Operation | null = null;
  /** Whether the members have just been started or restarted. */
  #justStarted = true;
  #sinceWatchPoll = 0;

  /** `memberId` is the ID of the member under test, for use in Alarm requests. */
  constructor(seed: number, memberId: string, limits: Limits) {
    this.#limits = limits;
    this.#prng = new Prng(seed);
    this.#memberId = memberId;
  }

  /** Returns the next operation for a store at revision `current`. */
  next(current: number): Operation {
    this.#compactions.noteRevision(this.#last, current);
    if (this.#justStarted) this.#queued = [...everyTimeToLive(), someLiveWatches(this.#prng, current)];
    this.#justStarted = false;
    this.#last = this.#queued.shift() ?? this.#choose(current);
    return this.#last;
  }

  /** Notifies the generator that the caller has run an operation that the generator did not produce. */
  noteExternalOperation(operation: Operation): void {
    this.#last = null;
    this.#justStarted ||= operation.kind === "restart";
  }

  #choose(current: number): Operation {
    const context: Context = { prng: this.#prng, current };
    // Most writes are rejected while an alarm is active, so disarm it soon.
    if (this.#activeAlarms.length > 0 && this.#sinceAlarm++ > 12) return this.#disarm();
    if (this.#sinceWatchPoll++ >= watchPollEvery) return this.#pollWatches();
    switch (
      this.#prng.weighted({
        kv: 760,
        hash: 40,
        status: 12,
        members: 10,
        alarm: 12,
        health: 12,
        raw: 90,
        http: 70,
        oversize: 2,
        lease: 60,
        compaction: 5,
        watch: 12,
        live: 1,
        stream: 15,
      })
    ) {
      case "kv":
        return this.#kv(context);
      case "hash":
        return this.#call("etcdserverpb.Maintenance/HashKV", this.#hashRequest(context));
      case "status":
        return this.#call("etcdserverpb.Maintenance/Status", {});
      case "members":
        return this.#call("etcdserverpb.Cluster/MemberList", this.#prng.oneIn(2) ? { linearizable: true } : {});
      case "alarm":
        return this.#alarm();
      case "health":
        return this.#health();
      case "raw":
        return someRaw(context);
      case "http":
        return this.#withoutAmbiguousHealth(someHttp(context));
      case "oversize":
        return this.#oversize();
      case "lease":
        return this.#call(...someLeaseCall(this.#prng));
      case "compaction":
        // Poll the watches first: a watch with prev_kv loses previous values once their revisions are compacted.
        this.#queued = this.#compactions.randomCompaction(this.#prng);
        return this.#pollWatches();
      case "watch":
        return someWatch(this.#prng, current);
      case "live":
        return someLiveWatches(this.#prng, current);
      case "stream":
        return this.#call("etcdserverpb.KV/RangeStream", someStreamed(context));
    }
  }

  #pollWatches(): Operation {
    this.#sinceWatchPoll = 0;
    return pollWatches;
  }

  #kv(context: Context): Operation {
    switch (this.#prng.weighted({ put: 340, range: 340, remove: 100, txn: 260, bulk: 12 })) {
      case "put":
        return this.#call("etcdserverpb.KV/Put", somePut(context));
      case "range":
        return this.#call("etcdserverpb.KV/Range", someRange(context));
      case "remove":
        return this.#call("etcdserverpb.KV/DeleteRange", someDelete(context));
      case "txn":
        return this.#call("etcdserverpb.KV/Txn", someTxn(context));
      case "bulk":
        return this.#call("etcdserverpb.KV/Txn", bulkTxn(context, this.#limits.txnOps));
    }
  }

  /** Returns the call as a gRPC operation or, one time in three, as a JSON gateway operation. */
  #call(rpc: RpcName, request: JsonObject): Operation {
    const path = gatewayPaths[rpc];
    if (path === undefined || !this.#prng.oneIn(3)) return { kind: "grpc", rpc, request };
    const gateway: GatewayOperation = { kind: "gateway", rpc, request, path, json: toRandomJson(this.#prng, request) };
    return gateway;
  }

  #hashRequest({ prng, current }: Context): JsonObject {
    return prng.oneIn(2) ? {} : { revision: someRevision(prng, current) };
  }

  #alarm(): Operation {
    const action = this.#prng.pick([0, 0, 1, 1, 2]);
    const memberID = this.#prng.pick([this.#memberId, this.#memberId, "0", "12345", "18446744073709551615"]);
    const alarm = this.#prng.oneIn(20) ? 7 : this.#prng.pick([0, 1, 1, 2]);
    if (action === 1 && alarm !== 0) this.#noteActivated({ memberID, alarm });
    return this.#call("etcdserverpb.Maintenance/Alarm", { action, memberID, alarm });
  }

  #noteActivated(pair: AlarmPair): void {
    this.#sinceAlarm = 0;
    if (!this.#activeAlarms.some((one) => one.memberID === pair.memberID && one.alarm === pair.alarm))
      this.#activeAlarms.push(pair);
  }

  #disarm(): Operation {
    const { memberID = "0", alarm = 1 } = this.#activeAlarms.pop() ?? {};
    return this.#call("etcdserverpb.Maintenance/Alarm", { action: 2, memberID, alarm });
  }

  #health(): Operation {
    const service = this.#prng.oneIn(4) ? { service: this.#prng.pick(["x", "etcdserverpb.KV"]) } : {};
    switch (this.#prng.weighted({ check: 6, list: 2, watch: 2 })) {
      case "check":
        return { kind: "grpc", rpc: "grpc.health.v1.Health/Check", request: service };
      case "list":
        return { kind: "grpc", rpc: "grpc.health.v1.Health/List", request: {} };
      case "watch":
        return { kind: "grpc", rpc: "grpc.health.v1.Health/Watch", request: service };
    }
  }

  /**
   * Replaces a /health request with Status while alarms of two kinds are active, because /health then reports either
   * one at random.
   */
  #withoutAmbiguousHealth(operation: Operation): Operation {
    const kinds = new Set(this.#activeAlarms.map(({ alarm }) => alarm));
    const isHealth = operation.kind === "http" && operation.path.startsWith("/health");
    return isHealth && kinds.size > 1 ? this.#call("etcdserverpb.Maintenance/Status", {}) : operation;
  }

  /** Returns a put whose value size is close to the request limit, close to gRPC's receive limit, or far above both. */
  #oversize(): Operation {
    const prng = this.#prng;
    const requestLimit = this.#limits.requestBytes;
    const receiveLimit = requestLimit + receiveExtraBytes;
    const padValue = prng.pick([
      requestLimit - prng.below(80),
      requestLimit + prng.between(1, 1000),
      receiveLimit - prng.below(40),
      receiveLimit + prng.between(1, 1000),
      2 * receiveLimit,
    ]);
    const request = { key: someKey(prng) };
    if (!prng.oneIn(3)) return { kind: "grpc", rpc: "etcdserverpb.KV/Put", request, padValue };
    const json = `{"key":${JSON.stringify(request.key)},"value":"PAD"}`;
    return { kind: "gateway", rpc: "etcdserverpb.KV/Put", request, path: "/v3/kv/put", json, padValue };
  }
}

/** Returns the Auth calls that are compared with authentication disabled, each over gRPC and through the gateway. */
const authCalls = (): Operation[] => {
  const calls: readonly (readonly [RpcName, path: string, request: JsonObject])[] = [
    ["etcdserverpb.Auth/Authenticate", "/v3/auth/authenticate", { name: "root", password: "x" }],
    ["etcdserverpb.Auth/Authenticate", "/v3/auth/authenticate", {}],
    ["etcdserverpb.Auth/AuthEnable", "/v3/auth/enable", {}],
    ["etcdserverpb.Auth/AuthDisable", "/v3/auth/disable", {}],
    ["etcdserverpb.Auth/AuthStatus", "/v3/auth/status", {}],
  ];
  return calls.flatMap(([rpc, path, request]): Operation[] => [
    { kind: "grpc", rpc, request },
    { kind: "gateway", rpc, request, path, json: JSON.stringify(request) },
  ]);
};

/**
 * Returns the fixed operations that start every run. They cover the empty store, the int64 limits, and Auth calls with
 * authentication disabled.
 */
export const openingOperations = (): Operation[] => {
  const range = (request: JsonObject): Operation => ({ kind: "grpc", rpc: "etcdserverpb.KV/Range", request });
  const all = base64(Buffer.of(0));
  return [
    { kind: "grpc", rpc: "etcdserverpb.Maintenance/HashKV", request: {} },
    { kind: "grpc", rpc: "etcdserverpb.Maintenance/Status", request: {} },
    { kind: "grpc", rpc: "etcdserverpb.Cluster/MemberList", request: {} },
    { kind: "grpc", rpc: "etcdserverpb.Maintenance/Alarm", request: {} },
    range({ key: all, range_end: all }),
    range({ key: all, range_end: all, revision: "1" }),
    range({ key: all, range_end: all, revision: "2" }),
    range({ key: all, range_end: all, limit: int64Max }),
    range({ key: all, range_end: all, limit: int64Min }),
    { kind: "grpc", rpc: "etcdserverpb.KV/DeleteRange", request: { key: all, range_end: all } },
    { kind: "grpc", rpc: "etcdserverpb.KV/Txn", request: {} },
    ...authCalls(),
  ];
};
