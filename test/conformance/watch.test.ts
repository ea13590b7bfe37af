/**
 * Runs the same watches and the same writes on a real etcd and on etcd-ts, and expects the same events in the same
 * responses. Each step ends with a progress request. A server responds to it only when every watcher on the stream is
 * synced, so by then both servers have sent all events of the step.
 * SEED=<n> replays a run, and STEPS=<n> sets its length.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import {
  chooseSeed,
  decodeMessage,
  encodeMessage,
  etcdBinaries,
  GrpcClient,
  GrpcStream,
  Member,
  optionsWithFixedIds,
  ourCommand,
  Prng,
  temporaryDir,
  waitForStorageVersion,
  useManyCores,
  type Json,
  type JsonObject,
} from "../support/index.js";

useManyCores();

const watchPath = "/etcdserverpb.Watch/Watch";
const responseMsMax = 300_000;
const resendMs = 20_000;
/** Time to wait for etcd's periodic catch-up of unsynced watchers. etcd drops progress requests until then. */
const catchUpMs = 120;
const cache = await etcdBinaries();
const command = ourCommand();
const skip = cache.kind === "skipped" ? cache.reason : false;
const base64 = (text: string): string => Buffer.from(text, "latin1").toString("base64");

/** One server with its watch streams. */
class Side {
  readonly member: Member;
  readonly client: GrpcClient;
  readonly streams: GrpcStream[] = [];

  constructor(member: Member) {
    this.member = member;
    this.client = new GrpcClient(member.port);
  }

  async call(
    method: string,
    request: JsonObject,
  ): Promise<{ status: number; message: string; body: JsonObject | null }> {
    const name = method.slice(method.indexOf("/") + 1).replace("Compact", "Compaction");
    const message = encodeMessage(`etcdserverpb.${name}Request`, request);
    const reply = await this.client.unary(`/etcdserverpb.${method}`, message);
    const [first] = reply.messages;
    const body = first === undefined ? null : decodeMessage(`etcdserverpb.${name}Response`, first).plain;
    return { status: reply.status, message: reply.message, body };
  }

  open(headers: Readonly<Record<string, string>> = {}): GrpcStream {
    const stream = new GrpcStream(this.member.port, watchPath, headers);
    this.streams.push(stream);
    return stream;
  }

  request(stream: number, request: JsonObject): void {
    this.streams[stream]!.send(encodeMessage("etcdserverpb.WatchRequest", request));
  }

  /**
   * Collects the stream's responses until one matches. If `probe` is not null, sends it first and resends it
   * periodically while waiting.
   */
  async until(
    stream: number,
    matches: (response: JsonObject) => boolean,
    probe: JsonObject | null,
  ): Promise<JsonObject[]> {
    const responses: JsonObject[] = [];
    const deadline = performance.now() + responseMsMax;
    let lastSentMs = performance.now();
    if (probe !== null) this.request(stream, probe);
    for (;;) {
      await this.streams[stream]!.changed(100);
      const arrived = this.streams[stream]!.drainMessages();
      for (const bytes of arrived) {
        const { plain, canonical } = decodeMessage("etcdserverpb.WatchResponse", bytes);
        assert.ok(canonical, "fields are not in Go's order");
        responses.push(plain);
      }
      if (responses.some(matches)) return responses;
      assert.equal(this.streams[stream]!.end, null, "the stream has ended");
      assert.ok(
        performance.now() < deadline,
        `no matching response in ${responseMsMax} ms: ${responses.length} others, the last being ${JSON.stringify(responses.at(-1) ?? null).slice(0, 500)}`,
      );
      // Resend only rarely. If the response is merely late, the duplicate would be mistaken for the response to the
      // next request.
      if (probe === null || performance.now() - lastSentMs < resendMs) continue;
      lastSentMs = performance.now();
      this.request(stream, probe);
    }
  }
}

let sides: Side[] = [];
let removeDir = async (): Promise<void> => {};

before(async () => {
  if (cache.kind === "skipped") return;
  const dir = await temporaryDir();
  removeDir = dir.remove;
  for (const [name, program] of [["etcd", [cache.binaries.etcd]] as const, ["ours", command] as const]) {
    const flags = ["--watch-progress-notify-interval=300ms", "--max-request-bytes=20000"];
    const member = await Member.start(await optionsWithFixedIds(program, join(dir.path, name), flags));
    await waitForStorageVersion(member.port);
    sides.push(new Side(member));
  }
});

after(async () => {
  for (const side of sides) {
    for (const stream of side.streams) stream.close();
    side.client.close();
    await side.member.kill();
  }
  sides = [];
  await removeDir();
});

const isProgress = (response: JsonObject): boolean =>
  response["watch_id"] === "-1" && response["created"] === undefined;

const isCreated = (response: JsonObject): boolean => response["created"] === true;

/**
 * Groups responses by watch ID, preserving their order within each watch. Different watches on one stream may be served
 * in any order.
 */
const byWatch = (responses: readonly JsonObject[]): Record<string, JsonObject[]> => {
  const groups: Record<string, JsonObject[]> = {};
  for (const response of responses) {
    if (isProgress(response)) continue;
    (groups[String((response["watch_id"] ?? "0") as string)] ??= []).push(response);
  }
  return Object.fromEntries(Object.entries(groups).toSorted(([a], [b]) => (a < b ? -1 : 1)));
};

/** Masks the header revision of a part that `isLast` rejects. etcd sends its current one, and etcd-ts what is complete. */
const maskParts = (responses: readonly JsonObject[], isLast: (response: JsonObject) => boolean): JsonObject[] =>
  responses.map((each) =>
    isLast(each) ? each : { ...each, header: { ...(each["header"] as JsonObject), revision: "masked" } },
  );

/** Runs `act` on both servers, asserts that the results are equal, and returns etcd's. */
const expectSame = async <T extends Json>(act: (side: Side) => Promise<T>, what: string): Promise<T> => {
  const [etcd, ours] = await Promise.all(sides.map(act));
  assert.deepEqual(ours, etcd, what);
  return etcd!;
};

const progress = { progress_request: {} };
const compareUntilProgress = (stream: number, what: string): Promise<Record<string, JsonObject[]>> =>
  expectSame(
    async (side) => byWatch(await side.until(stream, isProgress, progress)) as unknown as JsonObject,
    what,
  ) as Promise<Record<string, JsonObject[]>>;

class Generator {
  readonly prng: Prng;
  revision = 1;
  compacted = 0;
  readonly open = new Set<string>();

  constructor(seed: number) {
    this.prng = new Prng(seed);
  }
  below(bound: number): number {
    return this.prng.below(bound);
  }
  key(): string {
    return base64("abcd"[this.below(4)]! + ["", "1", "\xff"][this.below(3)]!);
  }
  put(): JsonObject {
    return { key: this.key(), value: base64("v".repeat(this.below(30) === 0 ? 9000 : this.below(20))) };
  }
  remove(): JsonObject {
    return { key: this.key(), range_end: ["", base64("\0"), base64("c")][this.below(3)]! };
  }
  create(): JsonObject {
    const ids = ["0", "0", "0", String(1 + this.below(40)), "-77", "9223372036854775807"];
    return {
      create_request: {
        key: this.below(20) === 0 ? "" : this.key(),
        range_end: ["", "", base64("\0"), base64("c"), base64("zz")][this.below(5)]!,
        start_revision: ["0", "0", String(1 + this.below(this.revision)), String(-this.below(3))][this.below(4)]!,
        filters: [[], [], [0], [1], [0, 1], [7]][this.below(6)]!,
        prev_kv: this.below(2) === 0,
        fragment: this.below(3) === 0,
        watch_id: ids[this.below(ids.length)]!,
      },
    };
  }
}

const write = async (generator: Generator): Promise<void> => {
  const kind = generator.below(4);
  const used = new Set<string>();
  const ops = Array.from({ length: 1 + generator.below(6) }, () => generator.put()).filter(({ key }) => {
    const fresh = !used.has(key as string);
    used.add(key as string);
    return fresh;
  });
  const [method, request] =
    kind === 0
      ? ["KV/DeleteRange", generator.remove()]
      : kind === 1
        ? ["KV/Txn", { success: ops.map((put) => ({ request_put: put })) }]
        : ["KV/Put", generator.put()];
  const { body } = await expectSame(
    (side) => side.call(method as string, request as JsonObject) as Promise<JsonObject>,
    "a write",
  );
  const header = (body as JsonObject | null)?.["header"] as JsonObject | undefined;
  generator.revision = Number(header?.["revision"] ?? generator.revision);
};

const compact = async (generator: Generator): Promise<void> => {
  if (generator.revision <= generator.compacted + 1) return;
  generator.compacted += 1 + generator.below(generator.revision - generator.compacted);
  const request = { revision: String(generator.compacted) };
  await expectSame((side) => side.call("KV/Compact", request) as Promise<JsonObject>, "a compaction");
};

/**
 * Creates or cancels one watch. Compares the response to the request, and then any history that the new watch replays.
 */
const createOrCancel = async (generator: Generator): Promise<void> => {
  const ids = [...generator.open];
  const cancels = ids.length > 0 && (ids.length > 30 || generator.below(3) === 0);
  const id = ids[generator.below(Math.max(1, ids.length))]!;
  const request = cancels ? { cancel_request: { watch_id: id } } : generator.create();
  for (const side of sides) side.request(0, request);
  const create = (request as JsonObject)["create_request"] as JsonObject | undefined;
  const startRevision = create?.["start_revision"] ?? "0";
  if (cancels) generator.open.delete(id);
  const isAcknowledgment = (response: JsonObject): boolean =>
    cancels ? response["canceled"] === true : response["created"] === true;
  const result = await expectSame(async (side) => {
    const responses = await side.until(0, isAcknowledgment, null);
    const created = responses.find(isAcknowledgment)!;
    // The watch's first events may arrive together with the create response, or later.
    if (cancels || created["canceled"] === true) return { created, later: [] };
    const isOver = (response: JsonObject): boolean =>
      isProgress(response) || response["compact_revision"] !== undefined;
    if (Number(startRevision) > 0) await new Promise((resolve) => void setTimeout(resolve, catchUpMs));
    const later = responses.some(isOver) ? [] : await side.until(0, isOver, progress);
    return { created, later: byWatch([...responses, ...later]) as unknown as JsonObject };
  }, JSON.stringify(request));
  const { created, later } = result as unknown as { created: JsonObject; later: Record<string, JsonObject[]> };
  if (cancels || created["canceled"] === true) return;
  const watch = (created["watch_id"] ?? "0") as string;
  generator.open.add(watch);
  const isCompacted = later[watch]?.some((response) => response["compact_revision"] !== undefined) === true;
  // A compacted watch blocks all progress notifications until it is canceled.
  if (!isCompacted) return;
  generator.open.delete(watch);
  for (const side of sides) side.request(0, { cancel_request: { watch_id: watch } });
  await expectSame(
    async (side) => byWatch(await side.until(0, (each) => each["canceled"] === true, null)) as unknown as JsonObject,
    "cancel",
  );
};

const seed = chooseSeed();
const steps = Number(process.env["STEPS"] ?? 600);

test(`random watches and changes (SEED=${seed})`, { skip }, async () => {
  const generator = new Generator(seed);
  for (const side of sides) side.open();
  for (const side of sides) side.request(0, { create_request: { key: base64("~"), watch_id: "1000000" } });
  await expectSame(async (side) => byWatch(await side.until(0, isCreated, null)) as unknown as JsonObject, "first");
  for (let step = 0; step < steps; step++) {
    const roll = generator.below(40);
    if (roll < 26) {
      for (let i = generator.below(4); i >= 0; i--) await write(generator);
      await compareUntilProgress(0, `step ${step}: events`);
    } else if (roll === 39) await compact(generator);
    else await createOrCancel(generator);
  }
  assert.ok(generator.revision > 100);
});

test("replays 2,500 revisions of history at 1,000 per response", { skip }, async () => {
  const stream = sides[0]!.streams.length;
  for (const side of sides) side.open();
  const { body } = await expectSame(
    (side) => side.call("KV/Put", { key: base64("h") }) as Promise<JsonObject>,
    "a put",
  );
  const first = ((body as JsonObject)["header"] as JsonObject)["revision"] as string;
  for (let i = 0; i < 2499; i++) {
    await Promise.all(sides.map((side) => side.call("KV/Put", { key: base64("h"), value: base64(String(i)) })));
  }
  for (const side of sides) side.request(stream, { create_request: { key: base64("h"), start_revision: first } });
  // Wait for the last event instead of a progress notification. etcd drops progress requests while this much data is in
  // flight.
  const last = String(Number(first) + 2499);
  const isLast = ({ events = [] }: JsonObject): boolean =>
    (events as readonly { kv: JsonObject }[]).some(({ kv }) => kv["mod_revision"] === last);
  const groups = (await expectSame(
    async (side) => byWatch(maskParts(await side.until(stream, isLast, null), isLast)) as unknown as JsonObject,
    "history",
  )) as unknown as Record<string, JsonObject[]>;
  assert.deepEqual(
    groups["0"]!.map((response) => ((response["events"] ?? []) as readonly Json[]).length),
    [0, 1000, 1000, 500],
  );
});

test("splits fragments at the same points as etcd", { skip }, async () => {
  const stream = sides[0]!.streams.length;
  for (const side of sides) side.open();
  const create = { key: base64("f"), range_end: base64("g"), fragment: true };
  for (const prev_kv of [false, true]) {
    for (const side of sides) side.request(stream, { create_request: { ...create, prev_kv } });
    // Wait for the create response, because the watch would miss a put made before it exists.
    await expectSame(async (side) => (await side.until(stream, isCreated, null)) as unknown as Json, "created");
  }
  for (let round = 0; round < 2; round++) {
    for (let i = 0; i < 60; i++) {
      const put = { key: base64(`f${i}`), value: base64("x".repeat(15_000 + 37 * i)) };
      await Promise.all(sides.map((side) => side.call("KV/Put", put)));
    }
  }
  await expectSame(
    (side) => side.call("KV/DeleteRange", { key: base64("f"), range_end: base64("g") }) as Promise<JsonObject>,
    "delete",
  );
  // Wait until both watches have received all deletes. A progress request would be dropped while this much data is in
  // flight.
  const groups = (await expectSame(async (side) => {
    const over = new Set<Json | undefined>();
    const isOver = (response: JsonObject): boolean => {
      const list = (response["events"] ?? []) as readonly JsonObject[];
      if (response["fragment"] !== true && list.some((event) => event["type"] === 1)) over.add(response["watch_id"]);
      return over.size === 2;
    };
    const responses = await side.until(stream, isOver, null);
    return byWatch(maskParts(responses, (response) => response["fragment"] !== true)) as unknown as JsonObject;
  }, "fragments")) as unknown as Record<string, JsonObject[]>;
  assert.ok(
    groups["1"]!.some((response) => response["fragment"] === true),
    "no response was fragmented",
  );
});

test("sends periodic progress notifications", { skip }, async () => {
  const stream = sides[0]!.streams.length;
  for (const side of sides) side.open();
  for (const side of sides) side.request(stream, { create_request: { key: base64("q"), progress_notify: true } });
  const isNotice = (response: JsonObject): boolean =>
    response["created"] === undefined && response["events"] === undefined;
  await expectSame(
    async (side) => (await side.until(stream, isNotice, null)).slice(0, 2) as unknown as Json,
    "a progress notification",
  );
});

test("handles malformed messages, half-closed streams and unknown requests as etcd does", { skip }, async () => {
  const stream = sides[0]!.streams.length;
  for (const side of sides) side.open();
  for (const side of sides) {
    side.request(stream, {});
    side.streams[stream]!.send(Buffer.of(0x2a, 0));
    side.request(stream, { cancel_request: { watch_id: "5" } });
    side.request(stream, { create_request: { key: base64("b"), range_end: base64("a"), start_revision: "-5" } });
    side.request(stream, { create_request: { key: base64("b"), range_end: base64("a") } });
    side.request(stream, { create_request: { key: base64("half") } });
    side.streams[stream]!.halfClose();
  }
  await expectSame(
    async (side) =>
      byWatch(await side.until(stream, (each) => each["watch_id"] === undefined, null)) as unknown as JsonObject,
    "responses",
  );
  await expectSame((side) => side.call("KV/Put", { key: base64("half") }) as Promise<JsonObject>, "a put");
  await expectSame(
    async (side) =>
      byWatch(await side.until(stream, (each) => each["events"] !== undefined, null)) as unknown as JsonObject,
    "an event after the half-close",
  );
  const bad = sides[0]!.streams.length;
  for (const side of sides) side.open();
  await expectSame(async (side) => {
    side.streams[bad]!.send(Buffer.of(0x0a, 9, 1));
    while (side.streams[bad]!.end === null) await side.streams[bad]!.changed(1000);
    const { status, message } = side.streams[bad]!.end!;
    // Some builds of protobuf-go use a no-break space here.
    return { status, message: message.replaceAll("\u00a0", " ") };
  }, "a message that does not parse");
});
