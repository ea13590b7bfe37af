import assert from "node:assert/strict";
import { EventEmitter, on } from "node:events";
import { afterEach, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { registry } from "../../../platform/metrics/index.js";
import {
  decodeWatchResponse,
  encodeWatchResponse,
  EventType,
  FilterType,
  newWatchCreateRequest,
} from "../../../proto/index.js";
import type {
  WatchCreateRequest,
  WatchCreateRequestInit,
  WatchResponse,
  WatchResponseInit,
} from "../../../proto/index.js";
import { ClientWatcher } from "./client-watcher.js";
import { MergedWatches } from "./merged-watches.js";
import { Namespace } from "./namespace.js";

const text = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString();

/** An upstream watch whose responses the test supplies. */
class Upstream extends EventEmitter {
  readonly request: WatchCreateRequestInit;
  nextRevision: number;
  isCanceled = false;

  constructor(request: WatchCreateRequestInit) {
    super();
    this.request = request;
    this.nextRevision = request.startRevision ?? 0;
  }

  async *responses(): AsyncGenerator<WatchResponse, void, undefined> {
    for await (const [item] of on(this, "response")) {
      if (this.isCanceled) return;
      const response = item as WatchResponse;
      const revision = response.events.at(-1)?.kv?.modRevision ?? response.header!.revision;
      if (!response.created || this.nextRevision === 0) this.nextRevision = revision + 1;
      yield response;
    }
  }

  cancel(): void {
    this.isCanceled = true;
    this.emit("response");
  }

  /** Sends a response at `revision`, and lets the proxy handle it. */
  async send(revision: number, response: WatchResponseInit = {}): Promise<void> {
    this.emit("response", decodeWatchResponse(encodeWatchResponse({ ...response, header: { revision } })));
    await setImmediate();
  }
}

const key = Buffer.from("n/k");
/** Returns a response with a put at each positive revision, and a deletion at each negative one. */
const changes = (...revisions: number[]): WatchResponseInit => ({
  events: revisions.map((revision) => ({
    type: revision < 0 ? EventType.DELETE : EventType.PUT,
    kv: { key, modRevision: Math.abs(revision) },
    prevKv: { key },
  })),
});

function describe({ header, created, canceled, compactRevision, events }: WatchResponse): string {
  if (canceled) return `canceled ${compactRevision}`;
  if (events.length === 0) return `${created ? "created" : "progress"} ${header!.revision}`;
  return events.map(({ kv, prevKv }) => `${text(kv!.key)}${kv!.modRevision}${text(prevKv?.key)}`).join(" ");
}

interface Client {
  readonly seen: string[];
  /** The upstream watch that was opened last when this client was added. */
  readonly upstream: Upstream;
  readonly remove: () => void;
}

let opened: Upstream;
const clients: Client[] = [];
const watches = new MergedWatches((request) => (opened = new Upstream(request)), new Namespace("n/"));
const savedWatches = (): number =>
  Number(/^etcd_grpc_proxy_watchers_coalescing_total (.*)$/m.exec(registry.text())![1]);

function add(request: Partial<WatchCreateRequest> = {}, token?: string): Client {
  const seen: string[] = [];
  const id = BigInt(clients.length + 1);
  const owner = {
    respond: (response: WatchResponse) => void seen.push(response.watchId === id ? describe(response) : "wrong ID"),
    fail: (error: unknown) => void seen.push(String(error)),
  };
  const watcher = new ClientWatcher(id, { ...newWatchCreateRequest(), key: Buffer.from("k"), ...request }, owner);
  const remove = watches.add(watcher, { token, needsLeader: false });
  const client = { seen, remove, upstream: opened };
  clients.push(client);
  return client;
}

/** Adds a watcher, whose creation the cluster confirms at `revision`. */
async function watch(revision: number, request: Partial<WatchCreateRequest> = {}, token?: string): Promise<Client> {
  const client = add(request, token);
  await client.upstream.send(revision, { created: true });
  return client;
}

test("a header has no revision beyond the events that the client has been sent", () => {
  const revisions: number[] = [];
  const owner = { respond: ({ header }: WatchResponse) => void revisions.push(header!.revision), fail: assert.ifError };
  const watcher = new ClientWatcher(1n, { ...newWatchCreateRequest(), startRevision: 2 }, owner);
  const part = decodeWatchResponse(encodeWatchResponse({ ...changes(2, 3), header: { revision: 9 } }));
  watcher.deliver(part, 4);
  assert.deepEqual([revisions, watcher.limitHeader(part.header)?.revision], [[3], 3]);
});

test("live watchers do not wait for a feed that has read only a part of its history", async () => {
  const live = await watch(9);
  const late = await watch(9, { startRevision: 2 });
  await late.upstream.send(3, changes(2, 3));
  await live.upstream.send(10, changes(10));
  assert.deepEqual(live.seen, ["created 9", "k10"]);
});

afterEach(() => {
  for (const { remove } of clients) remove();
  assert.ok(clients.splice(0).every(({ upstream }) => upstream.isCanceled));
  assert.equal(savedWatches(), 0);
});

test("watchers share an upstream watch, and each gets what it asked for", async () => {
  const plain = await watch(5);
  const previous = await watch(5, { prevKv: true, progressNotify: true });
  const deletions = await watch(5, { filters: [FilterType.NOPUT] });
  const puts = await watch(5, { filters: [FilterType.NODELETE] });
  assert.deepEqual([text(plain.upstream.request.key), savedWatches()], ["n/k", 3]);
  await plain.upstream.send(7, changes(6, -7));
  plain.remove();
  await plain.upstream.send(8, changes(8));
  await plain.upstream.send(9);
  assert.deepEqual(plain.seen, ["created 5", "k6 k7"]);
  assert.deepEqual(previous.seen, ["created 5", "k6k k7k", "k8k", "progress 9"]);
  assert.deepEqual(deletions.seen, ["created 5", "k7"]);
  assert.deepEqual(puts.seen, ["created 5", "k6", "k8"]);
});

test("watchers with different ranges or tokens do not share", async () => {
  await watch(5);
  await watch(5, { rangeEnd: Buffer.from("l") });
  await watch(5, {}, "token");
  assert.equal(savedWatches(), 0);
});

test("a watcher gets neither events nor progress from before its creation", async () => {
  const first = await watch(5);
  const second = await watch(8, { progressNotify: true });
  await first.upstream.send(6);
  await first.upstream.send(9, changes(7, 8, 9));
  assert.deepEqual(
    [first.seen, second.seen],
    [
      ["created 5", "k7 k8 k9"],
      ["created 8", "k9"],
    ],
  );
});

test("a watcher reads history alone, and shares once it has caught up", async () => {
  const late = await watch(9, { startRevision: 2 });
  const current = await watch(9);
  await late.upstream.send(9, changes(2, 3));
  await current.upstream.send(10, changes(10));
  assert.deepEqual([current.seen, savedWatches()], [["created 9", "k10"], 0]);
  await late.upstream.send(10, changes(4, 10));
  await current.upstream.send(11, changes(11));
  assert.deepEqual([late.seen, savedWatches()], [["created 9", "k2 k3", "k4 k10", "k11"], 1]);
});

test("an upstream watch that is ahead gives its watchers to one that is up to date", async () => {
  const future = await watch(5, { startRevision: 8 });
  const ahead = await watch(5);
  await ahead.upstream.send(6, changes(6));
  const newest = await watch(5);
  await newest.upstream.send(8, changes(6, 7, 8));
  assert.deepEqual(future.seen, ["created 5", "k8"]);
  assert.deepEqual(ahead.seen, ["created 5", "k6", "k7 k8"]);
  assert.deepEqual([newest.seen, savedWatches()], [["created 5", "k6 k7 k8"], 2]);
});

test("a compaction or a failure ends all watchers of the upstream watch, and later ones start again", async () => {
  const compacted = [await watch(5), await watch(5)];
  await compacted[0]!.upstream.send(9, { canceled: true, compactRevision: 8 });
  const failed = [await watch(9), await watch(9)];
  failed[0]!.upstream.emit("error", new Error("lost"));
  await setImmediate();
  for (const { seen } of compacted) assert.deepEqual(seen, ["created 5", "canceled 8"]);
  for (const { seen } of failed) assert.deepEqual(seen, ["created 9", "Error: lost"]);
  assert.equal((await watch(9)).upstream.isCanceled, false);
});

for (const startRevision of [0, 6]) {
  test(`a burst of watchers with start revision ${startRevision} opens one upstream watch`, async () => {
    const [first, ...others] = [add({ startRevision }), add({ startRevision }), add({ startRevision })];
    assert.deepEqual([others.map(({ upstream }) => upstream === first.upstream), savedWatches()], [[true, true], 2]);
    first.remove();
    await first.upstream.send(5, { created: true });
    await first.upstream.send(7, changes(6, 7));
    for (const { seen } of others) assert.deepEqual(seen, ["created 5", "k6 k7"]);
    assert.deepEqual(first.seen, []);
  });
}

test("a watcher joins no unconfirmed upstream watch that differs or has been canceled", () => {
  add().remove();
  add();
  add({ startRevision: 2 });
  add({ rangeEnd: Buffer.from("l") });
  add({}, "token");
  assert.equal(new Set(clients.map(({ upstream }) => upstream)).size, 5);
});

test("a rejected creation reaches every watcher of a burst, and a later one starts again", async () => {
  const burst = [add(), add()];
  await burst[0]!.upstream.send(5, { created: true, canceled: true });
  for (const { seen } of burst) assert.deepEqual(seen, ["canceled 0"]);
  assert.deepEqual((await watch(5)).seen, ["created 5"]);
});

test("watchers that resume a quiet key at the same old revision share an upstream watch", async () => {
  const first = await watch(9, { startRevision: 2 });
  const second = await watch(10, { startRevision: 2 });
  assert.deepEqual([second.upstream.isCanceled, savedWatches()], [true, 1]);
  await first.upstream.send(11, changes(11));
  assert.deepEqual([first.seen, second.seen].flat(), ["created 9", "k11", "created 10", "k11"]);
});

test("upstream watches merge where they meet in the history, and not at a revision that one has left", async () => {
  const first = await watch(9, { startRevision: 2 });
  await first.upstream.send(9, changes(2, 3));
  const second = await watch(9, { startRevision: 2 });
  assert.equal(savedWatches(), 0);
  await second.upstream.send(9, changes(2, 3));
  assert.equal(savedWatches(), 1);
  await first.upstream.send(9, changes(4));
  for (const { seen } of [first, second]) assert.deepEqual(seen, ["created 9", "k2 k3", "k4"]);
});

test("an upstream watch that is up to date takes the watchers of one at the same revision", async () => {
  const resumed = await watch(9, { startRevision: 6 });
  const current = await watch(5);
  assert.deepEqual([resumed.upstream.isCanceled, savedWatches()], [true, 1]);
  await current.upstream.send(9, changes(6));
  assert.deepEqual([resumed.seen, current.seen].flat(), ["created 9", "k6", "created 5", "k6"]);
});
