/**
 * Simulated lease and compaction clients. Each lease client grants a lease, attaches keys, keeps it alive for a while,
 * and then revokes it or lets it expire. Responses are checked against the oracle, and timing by `LeaseChecks`.
 */
import {
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  decodeLeaseTimeToLiveResponse,
  encodeCompactionRequest,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveRequest,
  encodeLeaseRevokeRequest,
  encodeLeaseTimeToLiveRequest,
  encodePutRequest,
  kvRpc,
  leaseRpc,
} from "../../src/proto/index.js";
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import { isNotAdmitted, isOverQuota } from "./calls.js";
import type { SimulatedMember } from "./member.js";
import { rejectedText } from "./oracle.js";
import { leader, type CompactionCall, type LeaseSpec } from "./scenario.js";
import { callUnary, StreamCall, type UnaryCall } from "./streams.js";
import type { World } from "./world.js";

/**
 * gRPC codes with which the apply thread rejects a request: lease not found, lease already exists, revision out of
 * range.
 */
const applyErrorCodes: ReadonlySet<number> = new Set([5, 9, 11]);
const timeoutMs = 3000;
const ttlPollMs = 700;

const bytesOf = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, "latin1"));

/** Numbers of successful grants and compactions. */
interface LeaseCounts {
  leases: number;
  compactions: number;
}

export class LeaseClients {
  readonly #world: World;
  readonly counts: LeaseCounts = { leases: 0, compactions: 0 };

  constructor(world: World) {
    this.#world = world;
  }

  schedule(lives: readonly LeaseSpec[], compactions: readonly CompactionCall[]): void {
    const { timeline } = this.#world;
    lives.forEach((life, i) =>
      timeline.at(life.atMs, () => new LeaseClient(this.#world, this.counts, life, i).start()),
    );
    for (const call of compactions) timeline.at(call.atMs, () => this.#compact(call));
  }

  #compact({ member, back, physical }: CompactionCall): void {
    const { checker, clients } = this.#world;
    const revision = Math.max(1, clients.observedRevision - back);
    const at = memberFor(this.#world, member);
    if (at === null) return;
    const message = encodeCompactionRequest({ revision, physical });
    callUnary(
      this.#world,
      at,
      checkedWrite(this.#world, kvRpc.Compact, message, () => "compact()"),
      (response) => {
        if (response.reply?.code !== 0) return;
        this.counts.compactions++;
        if (checker.oracle.compactRevision < revision) this.#world.fail("compaction", `${revision} is not compacted`);
      },
    );
  }
}

/** Returns the requested member or, if it is down, the next one that is running. Returns null if all are down. */
export function memberFor(world: World, wanted: number): SimulatedMember | null {
  const { members } = world;
  const first = wanted === leader ? members.indexOf(world.leader) : wanted;
  for (let i = 0; i < members.length; i++) {
    const member = members[(first + i) % members.length]!;
    if (member.isListening) return member;
  }
  return null;
}

/** Builds a write whose response is checked against the oracle. `describe` formats a successful response. */
function checkedWrite(
  world: World,
  rpc: UnaryCall["rpc"],
  message: Uint8Array,
  describe: (reply: Reply) => string,
): UnaryCall {
  const onReplySent = (reply: Reply, index: number): void => {
    const isRejection = (applyErrorCodes.has(reply.code) && !isNotAdmitted(reply)) || isOverQuota(reply);
    if (reply.code !== 0 && !isRejection) return;
    const expected = world.checker.oracle.expectedResponse(index)?.text ?? "nothing: it is not committed";
    const got = isRejection ? rejectedText : describe(reply);
    if (got !== expected) world.fail("correct responses", `${rpc.path}: ${got} (${reply.text}), not ${expected}`);
  };
  return { rpc, message, timeoutMs, onReplySent };
}

/** Drives one lease from its grant until it is revoked or expires. */
class LeaseClient {
  readonly #world: World;
  readonly #counts: LeaseCounts;
  readonly #spec: LeaseSpec;
  readonly #chosenId: bigint;
  #id = 0n;
  #index = 0;
  #untilMs = 0;

  constructor(world: World, counts: LeaseCounts, spec: LeaseSpec, i: number) {
    this.#world = world;
    this.#counts = counts;
    this.#spec = spec;
    this.#chosenId = spec.chooses ? BigInt(1000 + i) : 0n;
  }

  start(): void {
    const { ttl, member } = this.#spec;
    const at = memberFor(this.#world, member);
    if (at === null) return;
    const requested = this.#world.leaseChecks.clocks();
    const message = encodeLeaseGrantRequest({ TTL: ttl, ID: this.#chosenId });
    const call = checkedWrite(this.#world, leaseRpc.LeaseGrant, message, describeGrant);
    const onReplySent = (reply: Reply, index: number): void => {
      this.#index = index;
      call.onReplySent!(reply, index);
    };
    callUnary(this.#world, at, { ...call, onReplySent }, ({ reply }) => {
      if (reply?.code !== 0) return;
      const granted = decodeLeaseGrantResponse(reply.message);
      this.#id = granted.ID;
      this.#counts.leases++;
      this.#world.leaseChecks.granted(this.#id, { ttl: granted.TTL, index: this.#index, requested });
      this.#scheduleOperations();
    });
  }

  #scheduleOperations(): void {
    const { keys, keepAliveMs, keepAliveForMs, revokeAfterMs, detachAfterMs, value } = this.#spec;
    const { timeline } = this.#world;
    keys.forEach((key, i) => timeline.after(i * 20, () => this.#put(key, value, this.#id)));
    if (detachAfterMs !== undefined) timeline.after(detachAfterMs, () => this.#put(keys[0]!, value, 0n));
    this.#untilMs = timeline.now + keepAliveForMs;
    if (keepAliveForMs > 0) timeline.after(keepAliveMs, () => this.#keepAlive());
    if (revokeAfterMs !== null) timeline.after(revokeAfterMs, () => this.#revoke());
    if (this.#world.scenario.leaseCheckpointMs !== undefined) this.#pollTimeToLive();
  }

  /** Periodically queries the lease's remaining TTL for as long as the lease exists. */
  #pollTimeToLive(): void {
    const { timeline, checker } = this.#world;
    timeline.after(ttlPollMs, () => {
      if (this.#world.healed || !checker.oracle.leases.has(this.#id)) return;
      const at = memberFor(this.#world, leader);
      if (at !== null) this.#timeToLive(at);
      this.#pollTimeToLive();
    });
  }

  get #isOver(): boolean {
    return this.#world.healed || this.#world.timeline.now >= this.#untilMs;
  }

  #put(key: string, value: string, lease: bigint): void {
    const at = memberFor(this.#world, this.#spec.member);
    if (at === null) return;
    const message = encodePutRequest({ key: bytesOf(key), value: bytesOf(value), lease });
    callUnary(
      this.#world,
      at,
      checkedWrite(this.#world, kvRpc.Put, message, () => "put()"),
      () => {},
    );
  }

  #revoke(): void {
    const at = memberFor(this.#world, this.#spec.member);
    if (at === null) return;
    this.#world.leaseChecks.revokedByClient(this.#id);
    const message = encodeLeaseRevokeRequest({ ID: this.#id });
    callUnary(
      this.#world,
      at,
      checkedWrite(this.#world, leaseRpc.LeaseRevoke, message, () => "revoke()"),
      () => {},
    );
  }

  /** Sends one keepalive on a new stream, then schedules the next. */
  #keepAlive(): void {
    if (this.#isOver) return;
    const { timeline, leaseChecks, netRandom } = this.#world;
    const next = (): void => timeline.after(this.#spec.keepAliveMs, () => this.#keepAlive());
    const at = memberFor(this.#world, netRandom.oneIn(2) ? this.#spec.member : leader);
    if (at === null) return next();
    const requested = leaseChecks.clocks();
    const requestedMs = timeline.now;
    const term = leaderTerm(at);
    leaseChecks.noteRenewalAttempt(this.#id);
    let isOver = false;
    const end = (): void => {
      if (isOver) return;
      isOver = true;
      leaseChecks.noteRenewalAttempt(this.#id);
      stream.close();
      next();
    };
    const stream = new StreamCall(
      this.#world,
      at,
      { rpc: leaseRpc.LeaseKeepAlive },
      {
        message: (bytes) => {
          if (isOver) return;
          const by = term !== null && term === leaderTerm(at) ? { name: at.name, term, requestedMs } : null;
          if (decodeLeaseKeepAliveResponse(bytes).TTL > 0) leaseChecks.renewedAt(this.#id, requested, by);
          else this.#checkLeaseGone(at);
          end();
        },
        ended: end,
      },
    );
    stream.send(encodeLeaseKeepAliveRequest({ ID: this.#id }));
    timeline.after(this.#spec.keepAliveMs * 2, end);
    if (netRandom.oneIn(4)) this.#timeToLive(at);
  }

  /** Checks that a lease is really gone when a member reports it as not found after its grant was acknowledged. */
  #checkLeaseGone(at: SimulatedMember): void {
    if (!this.#world.checker.oracle.leases.has(this.#id)) return;
    this.#world.fail("a lease is there until it ends", `${at.name} does not know lease ${this.#id}`);
  }

  #timeToLive(at: SimulatedMember): void {
    const ledIn = leaderTerm(at);
    const remainingTtlMax = this.#world.leaseChecks.remainingTtlMax(this.#id, at);
    const message = encodeLeaseTimeToLiveRequest({ ID: this.#id, keys: true });
    callUnary(this.#world, at, { rpc: leaseRpc.LeaseTimeToLive, message, timeoutMs }, ({ reply }) => {
      if (reply?.code !== 0) return;
      const { TTL, grantedTTL, keys } = decodeLeaseTimeToLiveResponse(reply.message);
      // An overdue lease that still exists may also have a TTL of -1.
      if (TTL === -1 && grantedTTL === 0) return this.#checkLeaseGone(at);
      const wanted = this.#spec.keys;
      const hasUnexpectedKey = keys.some((key) => !wanted.includes(Buffer.from(key).toString("latin1")));
      if (grantedTTL !== Math.max(2, this.#spec.ttl) || hasUnexpectedKey)
        this.#world.fail("time to live", `${at.name}: lease ${this.#id} of ${grantedTTL} s with ${keys.length} keys`);
      // The TTL is truncated toward zero to whole seconds, even for an overdue lease.
      if (ledIn !== null && leaderTerm(at) === ledIn && TTL > Math.trunc(remainingTtlMax))
        this.#world.fail(
          "checkpoints are honored",
          `${at.name}: ${TTL} s left of lease ${this.#id}, expected at most ${remainingTtlMax}`,
        );
    });
  }
}

/** Returns the member's term if it is leader, otherwise null. */
function leaderTerm({ process }: SimulatedMember): number | null {
  const core = process?.core;
  return core?.isLeader === true ? core.term : null;
}

function describeGrant(reply: Reply): string {
  const { ID, TTL } = decodeLeaseGrantResponse(reply.message);
  return `grant(${ID}:${TTL})`;
}
