/**
 * Clients that list all keys with random options: as a Range, as two ranges of a transaction, or as a RangeStream. Some
 * give up halfway, and some lists are followed at once by a compaction. Each response is compared with the oracle.
 */
import { CallKind } from "../../src/platform/native/index.js";
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import { ErrCompacted, GrpcCode } from "../../src/proto/errors/index.js";
import { kvRpc, SortOrder, SortTarget, type RangeRequestInit, type RangeResponse } from "../../src/proto/index.js";
import { memberFor } from "./lease-clients.js";
import type { SimulatedMember } from "./member.js";
import { describeKeyValue, type Listed } from "./oracle.js";
import { Random } from "./random.js";
import { callUnary } from "./streams.js";
import type { World } from "./world.js";

const listsPerRun = 40;
const timeoutMs = 3000;
export const allKeys = { key: new Uint8Array(1), rangeEnd: new Uint8Array(1) };

const sortKeys: Readonly<Record<number, (listed: Listed) => string | number>> = {
  [SortTarget.KEY]: ({ key }) => key,
  [SortTarget.VERSION]: ({ version }) => version,
  [SortTarget.CREATE]: ({ create }) => create,
  [SortTarget.MOD]: ({ mod }) => mod,
  [SortTarget.VALUE]: ({ value }) => value,
};

export class ListClients {
  readonly #world: World;
  readonly #random: Random;

  constructor(world: World) {
    this.#world = world;
    this.#random = new Random(world.scenario.seed, 6);
  }

  start(): void {
    const { timeline, scenario } = this.#world;
    const { durationMs } = scenario;
    for (let atMs = durationMs / 6; atMs < durationMs; atMs += this.#random.around(durationMs / listsPerRun))
      timeline.at(atMs, () => this.#list());
  }

  #list(): void {
    const [world, random] = [this.#world, this.#random];
    const member = memberFor(world, random.below(world.members.length));
    if (member === null) return;
    const kind = random.pick(["range", "range", "txn", "stream"] as const);
    const [first, second] = [this.#request(kind !== "stream"), this.#request(true)];
    if (kind === "stream") this.#stream(member, first);
    else if (kind === "txn") this.#txn(member, [first, second]);
    else this.#call(member, kvRpc.Range, kvRpc.Range.encode(first), [first], (bytes) => [kvRpc.Range.decode(bytes)]);
    if (random.oneIn(5)) world.timeline.after(random.around(world.scenario.fetchMs!), () => this.#compact());
  }

  #request(maySort: boolean): RangeRequestInit {
    const random = this.#random;
    const sort = { sortTarget: random.below(5), sortOrder: random.pick([SortOrder.ASCEND, SortOrder.DESCEND]) };
    return {
      ...allKeys,
      serializable: random.oneIn(2),
      keysOnly: random.oneIn(4),
      ...(random.oneIn(3) && { limit: 1 + random.below(15) }),
      ...(random.oneIn(4) && { revision: Math.max(1, this.#world.clients.observedRevision - random.below(5)) }),
      ...(maySort && random.oneIn(2) && sort),
    };
  }

  #compact(): void {
    const world = this.#world;
    const member = memberFor(world, this.#random.below(world.members.length));
    const message = kvRpc.Compact.encode({ revision: world.checker.oracle.revision });
    if (member !== null) callUnary(world, member, { rpc: kvRpc.Compact, message, timeoutMs }, () => {});
  }

  #txn(member: SimulatedMember, requests: readonly RangeRequestInit[]): void {
    const success = requests.map((value) => ({ request: { case: "requestRange" as const, value } }));
    this.#call(member, kvRpc.Txn, kvRpc.Txn.encode({ success }), requests, (bytes) =>
      kvRpc.Txn.decode(bytes).responses.flatMap(({ response }) =>
        response?.case === "responseRange" ? [response.value] : [],
      ),
    );
  }

  #call(
    member: SimulatedMember,
    rpc: { readonly path: string },
    message: Uint8Array,
    requests: readonly RangeRequestInit[],
    decode: (bytes: Uint8Array) => readonly RangeResponse[],
  ): void {
    const onReplySent = (reply: Reply): void => {
      if (reply.code !== GrpcCode.OK) return this.#checkError(member, requests, reply);
      const responses = decode(reply.message);
      for (const [i, request] of requests.entries()) this.#check(member, request, responses[i]!);
    };
    const cancels = this.#random.oneIn(6);
    const call = { rpc, message, cancels, onReplySent };
    callUnary(
      this.#world,
      member,
      { ...call, timeoutMs: cancels ? this.#world.scenario.fetchMs! : timeoutMs },
      () => {},
    );
  }

  #stream(member: SimulatedMember, request: RangeRequestInit): void {
    if (!member.isListening) return;
    const { edge } = member.process!;
    const parts: RangeResponse[] = [];
    const callId = edge.start({
      rpc: kvRpc.RangeStream,
      message: kvRpc.RangeStream.encode(request),
      onMessage: (bytes, wantsAck) => {
        parts.push(kvRpc.RangeStream.decode(bytes).rangeResponse!);
        const kind = this.#random.oneIn(6) ? CallKind.Cancel : CallKind.Writable;
        if (wantsAck) this.#world.timeline.after(this.#random.around(5), () => edge.send(callId, kind));
      },
      onEnd: (reply) => {
        if (reply?.code === GrpcCode.OK)
          this.#check(member, request, { ...parts.at(-1)!, kvs: parts.flatMap(({ kvs }) => kvs) });
      },
    });
  }

  /** A compaction fails only a request that names a revision below it. */
  #checkError(member: SimulatedMember, requests: readonly RangeRequestInit[], { text }: Reply): void {
    const { compactRevision } = this.#world.checker.oracle;
    if (text === ErrCompacted.message && !requests.some(({ revision = Infinity }) => revision < compactRevision))
      this.#world.fail("correct lists", `${member.name}: ${text}`);
  }

  #check(member: SimulatedMember, request: RangeRequestInit, { header, kvs, count, more }: RangeResponse): void {
    const { limit = Infinity, sortTarget = SortTarget.KEY, sortOrder, keysOnly = false } = request;
    const listed = this.#world.checker.oracle.listAt(request.revision ?? header!.revision);
    const [sortKey, sign] = [sortKeys[sortTarget]!, sortOrder === SortOrder.DESCEND ? -1 : 1];
    const expected = listed
      .toSorted((a, b) => (sortKey(a) === sortKey(b) ? 0 : sortKey(a) < sortKey(b) ? -sign : sign))
      .slice(0, limit)
      .map(({ key, value, create, mod, version, lease }) =>
        describeKeyValue({
          key: Buffer.from(key, "latin1"),
          value: Buffer.from(keysOnly ? "" : value, "latin1"),
          createRevision: create,
          modRevision: mod,
          version,
          lease: keysOnly && sortTarget !== SortTarget.VALUE ? 0n : lease,
        }),
      );
    const describe = (...parts: unknown[]): string => parts.join(" ");
    const [got, wanted] = [
      describe(count, more, kvs.map(describeKeyValue)),
      describe(listed.length, listed.length > limit, expected),
    ];
    if (got !== wanted)
      this.#world.fail("correct lists", `${member.name}: ${got.slice(0, 300)}, not ${wanted.slice(0, 300)}`);
  }
}
