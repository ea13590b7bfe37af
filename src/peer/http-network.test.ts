/** Tests of two or three members on real sockets: message delivery, connection failures, and peer RPCs. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { ClientRequest, createServer as createHttpServer, request, type IncomingMessage } from "node:http";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { join, relative } from "node:path";
import { after, describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { EntryBatch, EntryType, silentLogger } from "../platform/base/index.js";
import { temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { ErrCompacted, ErrUnhealthy } from "../proto/errors/index.js";
import type { Member } from "../state/membership/index.js";
import { Registry } from "../platform/metrics/index.js";
import { emptyConfState, encodeRaftMessage } from "../proto/index.js";
import { message, ofKind } from "./messages.test-support.js";
import type { Message, SnapshotMessage } from "../raft/index.js";
import { HttpNetwork } from "./http-network.js";
import type { PeerHandler, SnapshotBytes } from "./network.js";
import { identityHeaders } from "./peer-client.js";
import type { PeerRpcResponse, PeerRpcCallback, PeerRpcRequest, PeerTopic } from "./peer-rpc.js";
import { MessageType } from "./wire-message.js";

const clusterId = 0xcdf818194e3a8c32n;
/** No outgoing connection uses this address as its source, so a port that a test releases can be bound again. */
const host = process.platform === "linux" ? "127.0.0.2" : "127.0.0.1";

/** Records events, and lets a test wait until they satisfy a condition. */
class EventLog<T> {
  readonly all: T[] = [];
  #waiting: { until: (all: readonly T[]) => boolean; resolve: () => void }[] = [];

  add(event: T): void {
    this.all.push(event);
    this.#waiting = this.#waiting.filter(({ until, resolve }) => {
      if (!until(this.all)) return true;
      resolve();
      return false;
    });
  }

  count(event: T): number {
    return this.all.filter((each) => each === event).length;
  }

  until(check: (all: readonly T[]) => boolean): Promise<void> {
    if (check(this.all)) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.push({ until: check, resolve }));
  }
}

/** Yields a database of `count` chunks. With `isCut`, it then throws. */
async function* chunksOf(count: number, isCut = false): AsyncGenerator<Uint8Array> {
  for (let i = 0; i < count; i++) yield await Promise.resolve(Buffer.alloc(100_000, i));
  if (isCut) throw new Error("the disk failed");
}

class TestMember implements PeerHandler {
  readonly clusterId = clusterId;
  readonly received = new EventLog<Message>();
  readonly files = new EventLog<{ message: SnapshotMessage; bytes: Buffer }>();
  readonly unreachableIds = new EventLog<bigint>();
  readonly removals = new EventLog<true>();
  readonly exitedIds = new EventLog<bigint>();
  readonly lines = new EventLog<string>();
  readonly warnings: string[] = [];
  readonly requests: PeerRpcRequest[] = [];
  removedIds: readonly bigint[] = [];
  responses: Partial<Record<PeerTopic, PeerRpcResponse>> = {};
  beforeResponse = (): void => {};
  store: AsyncGenerator<Uint8Array> = chunksOf(3);
  readonly network: HttpNetwork;
  readonly memberId: bigint;
  port: number;

  constructor(memberId: bigint, port = 0) {
    this.memberId = memberId;
    this.port = port;
    this.network = new HttpNetwork({
      peerUrls: [`http://${host}:${port}`],
      timeoutMs: 60_000,
      workTimeoutMs: 180_000,
      idleTimeoutMs: 60_000,
      silenceMs: 60_000,
      logger: {
        ...silentLogger,
        debug: (text) => this.lines.add(text),
        info: (text) => this.lines.add(text),
        warn: (text) => void this.warnings.push(text),
      },
      registry: new Registry(),
    });
  }

  async start(): Promise<this> {
    this.port = await this.network.listen({ host, port: this.port });
    this.network.attach(this);
    return this;
  }
  get member(): Member {
    const peerURLs = [`http://${host}:${this.port}`];
    return { id: this.memberId, name: "", peerURLs, clientURLs: [], isLearner: false };
  }
  send(...messages: Message[]): void {
    for (const each of messages) this.network.send(each);
    this.network.flush();
  }
  /** Resolves once a heartbeat with this commit index has arrived. */
  heard(commit: number): Promise<void> {
    return this.received.until((all) => ofKind("heartbeat", all).some((each) => each.commit === commit));
  }
  receive(messages: readonly Message[]): void {
    for (const each of messages) this.received.add(each);
  }
  async receiveSnapshot(each: SnapshotMessage, file: SnapshotBytes): Promise<void> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of file) chunks.push(chunk);
    this.files.add({ message: each, bytes: Buffer.concat(chunks) });
  }
  openStore(): Promise<SnapshotBytes> {
    return Promise.resolve(this.store);
  }
  unreachable(id: bigint): void {
    this.unreachableIds.add(id);
  }
  peerDisconnected(): void {}
  peerExited(id: bigint): void {
    this.exitedIds.add(id);
  }
  isRemoved(id: bigint): boolean {
    return this.removedIds.includes(id);
  }
  removed(): void {
    this.removals.add(true);
  }
  handleRequest<T extends PeerTopic>(request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void {
    this.requests.push(request as PeerRpcRequest);
    this.beforeResponse();
    done((this.responses[request.topic as T] ?? null) as PeerRpcResponse<T>);
  }
}

const started: HttpNetwork[] = [];
const start = async (id: bigint, port?: number): Promise<TestMember> => {
  const member = new TestMember(id, port);
  started.push(member.network);
  return member.start();
};
const pair = async (): Promise<[TestMember, TestMember]> => {
  const [a, b] = [await start(1n), await start(2n)];
  a.network.setMembers([b.member]);
  b.network.setMembers([a.member]);
  return [a, b];
};
const connected = async (a: TestMember, b: TestMember): Promise<void> => {
  // Wait for two streams in each direction. Until then, messages go through the pipeline.
  await a.lines.until(() => a.lines.count("established TCP streaming connection with remote peer") >= 4);
  a.send(heartbeat(a, b, 0));
  await b.received.until((all) => all.length > 0);
};
const heartbeat = (a: TestMember, b: TestMember, commit: number): Message =>
  message("heartbeat", { from: a.memberId, to: b.memberId, term: 1, commit });
const append = (a: TestMember, b: TestMember, index: number, text: string): Message => {
  const entry = { term: 1, index: index + 1, type: EntryType.Normal, data: Buffer.from(text) };
  const entries = [EntryBatch.single(entry)];
  return message("append", { from: a.memberId, to: b.memberId, term: 1, prevTerm: 1, prevIndex: index, entries });
};

/** A TCP proxy in front of a peer port. `rewrite` changes the first bytes of each connection. */
async function proxyTo(port: number, rewrite = (head: string): string => head) {
  const sockets: Socket[] = [];
  const server = createServer((client) => {
    const upstream = connect(port, host);
    sockets.push(client, upstream);
    for (const socket of [client, upstream]) socket.on("error", () => {});
    client.once("data", (head: Buffer) => {
      upstream.write(rewrite(head.toString("latin1")), "latin1");
      client.pipe(upstream).pipe(client);
    });
  }).listen(0, host);
  await once(server, "listening");
  const disconnect = (): void => sockets.forEach((socket) => socket.destroy());
  return {
    url: `http://${host}:${(server.address() as AddressInfo).port}`,
    accepted: () => sockets.length / 2,
    /** Stops reading what the peer port sends, until the result is called. */
    stall: (): (() => void) => {
      const upstreams = sockets.filter((_, i) => i % 2 === 1);
      for (const upstream of upstreams) upstream.unpipe().pause();
      return () => upstreams.forEach((upstream, i) => upstream.pipe(sockets[2 * i]!));
    },
    disconnect,
    close: () => (server.close(), disconnect()),
  };
}

/** Starts a member without data, which listens but is not attached. `at` lists it as a member. */
async function startLost(id: bigint, at: TestMember): Promise<TestMember> {
  const lost = new TestMember(id);
  started.push(lost.network);
  lost.port = await lost.network.listen({ host, port: 0 });
  at.responses.members = { value: { clusterId, members: [at.member, lost.member] } };
  return lost;
}

const droppedText = "dropped internal Raft message since sending buffer is full";

/** The identity headers of an etcd member. */
const etcdHeaders = {
  "X-Etcd-Cluster-ID": clusterId.toString(16),
  "X-Server-Version": "3.7.5",
  "X-Min-Cluster-Version": "3.0.0",
};

after(async () => {
  await Promise.all(started.map((network) => network.close()));
});

describe("members on real sockets", () => {
  test("drops a snapshot message that arrives without its file", async () => {
    const [a, b] = await pair();
    await connected(a, b);
    const snapshot = { index: 9, term: 1, confState: emptyConfState, data: new Uint8Array(0) };
    a.send(message("snapshot", { from: a.memberId, to: b.memberId, snapshot }), heartbeat(a, b, 1));
    await b.heard(1);
    assert.deepEqual(ofKind("snapshot", b.received.all), []);
  });

  test("accepts a stream that a peer requested while the member was starting", async (t) => {
    const a = await start(1n);
    const b = await startLost(2n, a);
    const headers = { ...etcdHeaders, "X-Raft-To": "2", Expect: "100-continue" };
    const stream = request({ host, port: b.port, path: "/raft/stream/message/1", headers, agent: false }).end();
    t.after(() => void stream.destroy());
    await once(stream, "continue");
    b.network.attach(b);
    b.network.setMembers([a.member]);
    const [response] = (await once(stream, "response")) as [IncomingMessage];
    assert.equal(response.statusCode, 200);
  });

  test("delivers messages once and in order, even many in one turn", async () => {
    const [a, b] = await pair();
    await connected(a, b);
    const count = 3000;
    for (let index = 1; index <= count; index++) a.send(append(a, b, index, `value ${index}`));
    await b.received.until((all) => ofKind("append", all).length >= count);
    const appends = ofKind("append", b.received.all);
    assert.deepEqual(
      appends.map(({ prevIndex }) => prevIndex),
      Array.from({ length: count }, (_, i) => i + 1),
    );
    assert.equal(Buffer.from(appends[41]!.entries[0]!.bytes).toString(), "value 42");
    assert.notEqual(a.network.activeSince(b.memberId), null);
  });

  test("reports a peer that exits as unreachable, and reconnects when it restarts", async () => {
    const [a, b] = await pair();
    await connected(a, b);
    assert.deepEqual(a.exitedIds.all, []);
    await b.network.close();
    await a.exitedIds.until((all) => all.includes(b.memberId));
    const { port } = b;
    a.send(heartbeat(a, b, 1));
    await a.unreachableIds.until((all) => all.includes(b.memberId));
    const restarted = await start(2n, port);
    restarted.network.setMembers([a.member]);
    const sending = setInterval(() => a.send(heartbeat(a, restarted, 7)), 20);
    await restarted.heard(7);
    clearInterval(sending);
  });

  test("does not report a peer as exited while the streams that it dialed are open, even if its port is closed", async () => {
    const [a, b] = [await start(1n), await start(2n)];
    const proxy = await proxyTo(b.port);
    a.network.setMembers([{ ...b.member, peerURLs: [proxy.url] }]);
    b.network.setMembers([a.member]);
    await connected(a, b);
    proxy.close();
    await a.lines.until(() => a.lines.count("peer deactivated again") >= 4);
    assert.deepEqual(a.exitedIds.all, []);
    await b.network.close();
    await a.exitedIds.until((all) => all.length > 0);
  });

  test("does not report an etcd member as exited, because it may still be confirming lease renewals", async () => {
    const etcd = createHttpServer((_request, response) => response.writeHead(200, etcdHeaders).flushHeaders());
    await once(etcd.listen(0, host), "listening");
    const a = await start(1n);
    a.network.setMembers([
      { ...a.member, id: 2n, peerURLs: [`http://${host}:${(etcd.address() as AddressInfo).port}`] },
    ]);
    await a.lines.until(() => a.lines.count("established TCP streaming connection with remote peer") === 2);
    etcd.close().closeAllConnections();
    await a.lines.until(() => a.lines.count("peer deactivated again") >= 4);
    assert.deepEqual(a.exitedIds.all, []);
  });

  test("streams work through a proxy that speaks HTTP/1.0", async (t) => {
    const [a, b] = [await start(1n), await start(2n)];
    const proxy = await proxyTo(a.port, (head) => head.replace("HTTP/1.1", "HTTP/1.0"));
    t.after(proxy.close);
    a.network.setMembers([b.member]);
    b.network.setMembers([{ ...a.member, peerURLs: [proxy.url] }]);
    await connected(a, b);
    a.send(append(a, b, 0, "through the proxy"), heartbeat(a, b, 9));
    await b.received.until((all) => all.length >= 3);
    assert.equal(b.lines.count("peer deactivated again"), 0);
  });

  test("requests reuse a connection, and survive its closing", async (t) => {
    const [a, b] = [await start(1n), await start(2n)];
    const proxy = await proxyTo(a.port);
    t.after(proxy.close);
    a.responses = { renewLease: { value: 9 } };
    const renew = (): Promise<PeerRpcResponse<"renewLease">> =>
      new Promise((resolve) =>
        b.network.sendRequest({ ...a.member, peerURLs: [proxy.url] }, { topic: "renewLease", id: 1n }, resolve),
      );
    for (let i = 0; i < 5; i++) {
      assert.deepEqual(await renew(), { value: 9 });
      await setImmediate();
    }
    assert.equal(proxy.accepted(), 1);
    proxy.disconnect();
    assert.deepEqual(await renew(), { value: 9 });
  });

  /** Makes the follower send its messages for the leader through the relay. */
  async function routeThrough(relay: TestMember, leader: TestMember, follower: TestMember): Promise<void> {
    // One heartbeat shows that the relay works, and the next one says that the direct link is broken.
    relay.send(heartbeat(leader, follower, 5));
    await follower.heard(5);
    const marked = encodeRaftMessage({
      type: MessageType.Heartbeat,
      from: leader.memberId,
      to: follower.memberId,
      term: 1,
      reject: true,
    });
    const post = request({
      host,
      port: follower.port,
      path: "/raft",
      headers: etcdHeaders,
      method: "POST",
      agent: false,
    });
    post.end(marked).on("response", (response) => response.resume());
    await follower.heard(0);
  }

  test("tries the direct link while the stream to the relay is closed", async () => {
    const [leader, follower, relay] = [await start(1n), await start(2n), await start(3n)];
    follower.network.setMembers([leader.member, relay.member]);
    relay.network.setMembers([follower.member]);
    await connected(relay, follower);
    await routeThrough(relay, leader, follower);
    await relay.network.close();
    await follower.exitedIds.until((all) => all.includes(3n));
    follower.send(message("readRequest", { from: 2n, to: 1n }));
    assert.doesNotMatch(follower.warnings.join(), /dropped/);
    await leader.received.until((all) => ofKind("readRequest", all).length === 1);
  });

  test("a change of the route asks for a renewal to be retried, and keeps its late response", async () => {
    const [leader, follower, relay] = [await start(1n), await start(2n), await start(3n)];
    follower.network.setMembers([leader.member, relay.member]);
    relay.network.setMembers([follower.member]);
    await connected(relay, follower);
    const responses = new EventLog<PeerRpcResponse<"renewLease">>();
    const held = new EventLog<() => void>();
    // The cast is safe because the only request is a renewal.
    leader.handleRequest = (_request, done) => held.add(() => done({ value: 9 } as never));
    follower.network.sendRequest(leader.member, { topic: "renewLease", id: 1n }, (each) => responses.add(each));
    await held.until((all) => all.length === 1);
    await routeThrough(relay, leader, follower);
    await responses.until((all) => all.length === 1);
    held.all[0]!();
    await responses.until((all) => all.length === 2);
    assert.deepEqual(responses.all, [null, { value: 9 }]);
  });

  test("reports a peer's exit only once, even if it still sends messages while its port is closed", async () => {
    const [a, b] = await pair();
    await connected(a, b);
    await b.network.close();
    await a.exitedIds.until((all) => all.length > 0);
    // It does not listen, so no streams from it can be established.
    const restarted = new TestMember(2n, b.port);
    started.push(restarted.network);
    restarted.network.attach(restarted);
    restarted.network.setMembers([a.member]);
    restarted.send(heartbeat(restarted, a, 7));
    await a.heard(7);
    const failedDials = a.lines.count("peer deactivated again");
    await a.lines.until(() => a.lines.count("peer deactivated again") >= failedDials + 6);
    assert.deepEqual(a.exitedIds.all, [2n]);
  });

  test("works over Unix sockets with relative or absolute paths", async (t) => {
    const dir = temporaryDirOf(t);
    const [a, b] = [await start(1n), new TestMember(2n)];
    started.push(b.network);
    for (const path of [join(dir, "b.sock"), relative(".", join(dir, "c.sock"))]) {
      await b.network.listen({ path });
      b.network.attach(b);
      a.network.setMembers([{ ...b.member, peerURLs: [`unix://${path}`] }]);
      const commit = b.received.all.length + 1;
      a.send(heartbeat(a, b, commit));
      await b.heard(commit);
    }
  });

  test("bounds the memory for a peer that reads nothing, without affecting other peers", async () => {
    const [a, b] = await pair();
    // A server that accepts connections but never reads or responds.
    const mute = createServer((socket) => socket.pause()).listen(0, host);
    await once(mute, "listening");
    const { port } = mute.address() as AddressInfo;
    const stuck: Member = { ...b.member, id: 3n, peerURLs: [`http://${host}:${port}`] };
    a.network.setMembers([b.member, stuck]);
    await connected(a, b);
    const large = "x".repeat(1 << 20);
    for (let index = 1; index <= 100; index++)
      a.send({ ...append(a, b, index, large), to: 3n }, heartbeat(a, b, index));
    await b.heard(100);
    assert.deepEqual([a.network.hasRoom(3n), a.network.hasRoom(2n)], [false, true]);
    assert.ok(a.warnings.includes(droppedText));
    a.network.setMembers([b.member]);
    mute.close();
  });

  test("has no room for appends while a peer does not read, and loses none of those that it had room for", async (t) => {
    const [a, b] = [await start(1n), await start(2n)];
    const proxy = await proxyTo(a.port);
    t.after(proxy.close);
    a.network.setMembers([b.member]);
    b.network.setMembers([{ ...a.member, peerURLs: [proxy.url] }]);
    await connected(a, b);
    assert.equal(a.network.hasRoom(3n), false, "it is not a peer");
    const resume = proxy.stall();
    const large = "x".repeat(1 << 20);
    let count = 0;
    for (; a.network.hasRoom(2n); await setImmediate()) {
      assert.ok(count < 100, "the buffer is not bounded");
      a.send(append(a, b, count++, large));
    }
    assert.ok(count >= 16, `room for only ${count} MiB`);
    a.send(heartbeat(a, b, 9));
    resume();
    await b.heard(9);
    await b.received.until((all) => ofKind("append", all).length === count);
    assert.equal(a.network.hasRoom(2n), true);
    a.send(append(a, b, count++, "resumed"));
    await b.received.until((all) => ofKind("append", all).length === count);
    assert.deepEqual(
      ofKind("append", b.received.all).map(({ prevIndex }) => prevIndex),
      Array.from({ length: count }, (_, i) => i),
    );
    assert.deepEqual([a.warnings.includes(droppedText), a.unreachableIds.all], [false, []]);
  });

  test("delivers what was flushed just before a peer is removed, or the network is closed", async () => {
    for (const isRemoved of [true, false]) {
      const [a, b] = await pair();
      await connected(a, b);
      a.send(append(a, b, 0, "last"));
      if (isRemoved) a.network.setMembers([]);
      else await a.network.close();
      await b.received.until((all) => ofKind("append", all).length === 1);
    }
  });

  test("drops a posted message of a type that members do not exchange", async () => {
    const [a, b] = await pair();
    for (const type of [0, 10, 19, 99, MessageType.TimeoutNow]) {
      const body = encodeRaftMessage({ type, from: 1n, to: 2n, term: 2 });
      const post = request({ host, port: b.port, path: "/raft", headers: etcdHeaders, method: "POST", agent: false });
      const [response] = (await once(post.end(body), "response")) as [IncomingMessage];
      assert.equal(response.resume().statusCode, 204);
    }
    assert.deepEqual(b.received.all, [message("timeoutNow", { from: a.memberId, to: b.memberId })]);
  });

  test("delivers a snapshot's complete file after its message", async () => {
    const [a, b] = await pair();
    const chunks = Array.from({ length: 64 }, (_, i) => Buffer.alloc(100_000, i));
    const snapshot = { index: 9, term: 1, confState: { ...emptyConfState, voters: [1n] }, data: Buffer.from("{}") };
    const sent = message("snapshot", { from: 1n, to: 2n, term: 1, snapshot });
    const file = (async function* () {
      yield* chunks;
    })();
    assert.equal(await new Promise((resolve) => a.network.sendSnapshot(sent, file, resolve)), null);
    const [got] = b.files.all;
    assert.equal(got!.message.snapshot.index, 9);
    assert.ok(got!.bytes.equals(Buffer.concat(chunks)));
  });

  test("a snapshot gets the ordinary timeout when a probe fails, and ends when its receiver is removed", async (t) => {
    const [a, b] = await pair();
    await connected(a, b);
    const stored = new EventLog<true>();
    const receive = b.receiveSnapshot.bind(b);
    b.receiveSnapshot = (...args) => receive(...args).then(() => new Promise(() => stored.add(true)));
    const snapshot = { index: 9, term: 1, confState: { ...emptyConfState, voters: [1n] }, data: Buffer.from("{}") };
    const sent = message("snapshot", { from: 1n, to: 2n, term: 1, snapshot });
    const outcome = new Promise((resolve) => a.network.sendSnapshot(sent, chunksOf(1), resolve));
    await stored.until((all) => all.length > 0);
    const timeouts = new EventLog<number>();
    t.mock.method(ClientRequest.prototype, "setTimeout", function (this: ClientRequest, ms: number) {
      if (this.path === "/raft/snapshot") timeouts.add(ms);
      return this;
    });
    const gone = await start(2n);
    await gone.network.close();
    a.network.setMembers([gone.member]);
    await timeouts.until((all) => all.includes(60_000));
    a.network.setMembers([]);
    assert.ok((await outcome) instanceof Error);
  });

  test("a snapshot may take longer than other requests, unless it arrives too slowly", async (t) => {
    const [a, b] = await pair();
    t.mock.timers.enable({ apis: ["setInterval"] });
    const timeouts = t.mock.method(ClientRequest.prototype, "setTimeout");
    const mebibyte = Buffer.alloc(1 << 20);
    const arrived = new EventLog<number>();
    b.receiveSnapshot = async (_, file) => {
      for await (const { length } of file) arrived.add((arrived.all.at(-1) ?? 0) + length);
    };
    /** Sends the given numbers of mebibytes, and lets five minutes pass after each. */
    const send = (periods: readonly number[]): Promise<unknown> => {
      const snapshot = { index: 9, term: 1, confState: { ...emptyConfState, voters: [1n] }, data: Buffer.from("{}") };
      const file = (async function* () {
        for (const count of periods) {
          const goal = (arrived.all.at(-1) ?? 0) + count * mebibyte.length;
          for (let i = 0; i < count; i++) yield mebibyte;
          await arrived.until((all) => all.at(-1) === goal);
          t.mock.timers.tick(5 * 60_000);
        }
      })();
      const sent = message("snapshot", { from: 1n, to: 2n, term: 1, snapshot });
      return new Promise((resolve) => a.network.sendSnapshot(sent, file, resolve));
    };
    assert.equal(await send([64, 64]), null);
    const longestMs = Math.max(...timeouts.mock.calls.map(({ arguments: [ms] }) => ms));
    assert.equal(Math.floor(longestMs / 10), (300_000 + 30_000 / 8) / 10, "the peer has time to check the file");
    assert.ok((await send([64, 1])) instanceof Error);
  });

  test("closes the connection of a request whose body does not arrive within five minutes", async (t) => {
    const { port } = await start(1n);
    t.mock.timers.enable({ apis: ["setInterval"] });
    const headers = {
      "X-Etcd-Cluster-ID": clusterId.toString(16),
      "X-Server-Version": "3.7.0",
      Expect: "100-continue",
    };
    const unfinished = request({ host, port, method: "POST", path: "/raft", headers });
    await once(unfinished, "continue");
    t.mock.timers.tick(5 * 60_000);
    await assert.rejects(once(unfinished, "response"), { code: "ECONNRESET" });
  });

  test("notifies a removed member of its removal, and ignores its messages", async () => {
    const [a, b] = await pair();
    b.removedIds = [1n];
    a.send(heartbeat(a, b, 1));
    await a.removals.until((all) => all.length > 0);
    assert.deepEqual(b.received.all, []);
  });

  test("a member that forwards a removed member's proposal does not consider itself removed", async () => {
    const [a, b] = [await start(1n), await start(2n)];
    a.network.setMembers([b.member]);
    b.removedIds = [3n];
    a.send(message("proposal", { from: 3n, to: 2n }));
    await a.unreachableIds.until((all) => all.includes(2n));
    assert.deepEqual([a.removals.all, b.received.all], [[], []]);
  });

  test("a member that missed a peer's replacement finds the peer unreachable, and does not consider itself removed", async (t) => {
    const [a, b] = await pair();
    const missed = { ...b.member, id: 3n };
    a.network.setMembers([missed]);
    a.send({ ...heartbeat(a, b, 1), to: missed.id });
    await a.unreachableIds.until((all) => all.includes(missed.id));
    assert.deepEqual([a.removals.all, b.received.all], [[], []]);
    // Respond as an etcd member does.
    const text = '{"message":"cannot process message to mismatch member"}';
    const etcd = createHttpServer((_request, response) => response.writeHead(403).end(text)).listen(0, host);
    t.after(() => etcd.close());
    await once(etcd, "listening");
    const peerURLs = [`http://${host}:${(etcd.address() as AddressInfo).port}`];
    a.network.setMembers([{ ...missed, id: 4n, peerURLs }]);
    a.send({ ...heartbeat(a, b, 1), to: 4n });
    await a.unreachableIds.until((all) => all.includes(4n));
    assert.deepEqual(a.removals.all, []);
  });

  test("reports a peer with an unusable URL as unreachable only after Raft has finished sending", async () => {
    const a = await start(1n);
    a.network.setMembers([{ ...a.member, id: 2n, peerURLs: [`http://${host}:99999`] }]);
    a.send(message("heartbeat", { from: 1n, to: 2n }));
    assert.equal(a.unreachableIds.all.length, 0);
    await a.unreachableIds.until((all) => all.includes(2n));
  });

  test("can reach a previous member that still sends requests, but does not count it as active", async () => {
    const [a, b] = await pair();
    await connected(a, b);
    b.network.setMembers([]);
    b.network.notePeerUrls(a.memberId, a.member.peerURLs);
    const snapshot = { index: 9, term: 1, confState: emptyConfState, data: Buffer.from("{}") };
    const sent = message("snapshot", { from: 2n, to: 1n, term: 1, snapshot });
    const file = (async function* () {
      yield Buffer.from("state");
    })();
    assert.equal(await new Promise((resolve) => b.network.sendSnapshot(sent, file, resolve)), null);
    assert.equal(b.network.activeSince(a.memberId), null);
  });

  test("peer RPCs round-trip their requests and responses", async () => {
    const [a, b] = await pair();
    const call = <T extends PeerTopic>(rpc: PeerRpcRequest<T>): Promise<PeerRpcResponse<T>> =>
      new Promise((resolve) => a.network.sendRequest(b.member, rpc, resolve));
    const value = { hash: 4_000_000_000, compactRevision: 0, revision: 12, currentRevision: 13 };
    const members = [
      { ...a.member, name: "a <b>" },
      { ...b.member, id: 2n ** 64n - 1n, isLearner: true },
    ];
    b.responses = {
      version: { value: { server: "3.7.5", cluster: "3.7.0", runsEtcdTs: true, backsUp: true } },
      members: { value: { clusterId, members } },
      hashKv: { value },
      renewLease: { value: null },
      leaseTimeToLive: { value: { ttl: 5, grantedTtl: 10, keys: [Uint8Array.of(0, 255)] } },
      promote: { value: members },
      downgradeEnabled: { value: false },
    };
    assert.deepEqual(await call({ topic: "version" }), b.responses.version);
    assert.deepEqual(await call({ topic: "members" }), b.responses.members);
    assert.deepEqual(await call({ topic: "hashKv", revision: 12 }), b.responses.hashKv);
    assert.deepEqual(await call({ topic: "renewLease", id: 2n ** 63n + 1n }), { value: null });
    assert.deepEqual(await call({ topic: "leaseTimeToLive", id: 5n, withKeys: true }), b.responses.leaseTimeToLive);
    assert.deepEqual(await call({ topic: "promote", id: 7n, ifReady: true }), b.responses.promote);
    assert.deepEqual(await call({ topic: "downgradeEnabled" }), { value: false });
    assert.deepEqual(b.requests.slice(2, 7), [
      { topic: "hashKv", revision: 12 },
      { topic: "renewLease", id: 2n ** 63n + 1n },
      { topic: "leaseTimeToLive", id: 5n, withKeys: true },
      { topic: "members" },
      { topic: "promote", id: 7n, token: undefined, needsAdmin: false, ifReady: true },
    ]);
    b.responses = { bid: { value: "backing-off" } };
    const bid = { topic: "bid", id: 2n ** 64n - 1n, priority: 3 } as const;
    assert.deepEqual([await call(bid), b.requests.at(-1)], [b.responses.bid, bid]);
    for (const priority of [0, 0.5, NaN]) assert.equal(await call({ ...bid, priority }), null);
    b.responses = { hashKv: { error: new ErrCompacted() } };
    const rejected = await call({ topic: "hashKv", revision: 1 });
    assert.ok(rejected !== null && "error" in rejected && rejected.error instanceof ErrCompacted);
    assert.equal(await call({ topic: "renewLease", id: 1n }), null, "a member that is not the leader cannot respond");
  });

  test("sends LMDB snapshots only to a peer whose latest stream came from etcd-ts", async () => {
    const [a, b] = await pair();
    await a.network.close();
    for (const isOurs of [false, true, false]) {
      const headers = { ...etcdHeaders, "X-Raft-To": "2", ...(isOurs && { "X-Etcd-Ts": "tenants" }) };
      const streamRequest = request({ host, port: b.port, path: "/raft/stream/message/1", headers, agent: false });
      streamRequest.end();
      const [response] = (await once(streamRequest, "response")) as [IncomingMessage];
      response.on("error", () => {});
      assert.equal(b.network.acceptsLmdb(a.memberId), isOurs);
    }
  });

  test("sends the headers from which release 6b2ddb57 learns what a peer supports", () => {
    const headers = identityHeaders({ memberId: 1n, clusterId: 1n, peerUrls: [], requiresEtcdTs: true });
    const names = ["", "-Snapshot", "-Relay", "-Replace", "-Conditions", "-Report"].map((name) => `X-Etcd-Ts${name}`);
    assert.deepEqual(
      [...names, "X-Min-Cluster-Version"].map((name) => headers[name]),
      ["tenants", "lmdb", "1", "1", "1", "true", "99.0.0"],
    );
  });

  test("disconnects a peer without support when a replacement starts", async () => {
    const [a, b] = await pair();
    await a.network.close();
    const headers = { ...etcdHeaders, "X-Raft-To": "2" };
    const streamRequest = request({ host, port: b.port, path: "/raft/stream/message/1", headers, agent: false });
    streamRequest.end();
    const [response] = (await once(streamRequest, "response")) as [IncomingMessage];
    assert.equal(b.network.runsEtcdTs(a.memberId), false);
    b.network.requireReplacement(true);
    await assert.rejects(response.toArray(), /aborted/);
  });

  test("rejects invalid requests with etcd's status codes and messages", async () => {
    const [, b] = await pair();
    const get = async (path: string, headers: Record<string, string>, method = "GET"): Promise<[number, string]> => {
      const httpRequest = request({ host, port: b.port, path, headers, method, agent: false });
      httpRequest.end();
      const [response] = (await once(httpRequest, "response")) as [IncomingMessage];
      const body = (await response.toArray()).join("");
      return [response.statusCode!, body];
    };
    const stream = "/raft/stream/message/1";
    assert.deepEqual(await get("/nothing", etcdHeaders), [404, "404 page not found\n"]);
    assert.deepEqual(await get("/health", etcdHeaders), [404, "404 page not found\n"]);
    assert.deepEqual(await get("/raft", etcdHeaders), [405, "Method Not Allowed\n"]);
    assert.deepEqual(await get(stream, {}), [412, "incompatible version\n"]);
    assert.deepEqual(await get(stream, { ...etcdHeaders, "X-Etcd-Cluster-ID": "1" }), [412, "cluster ID mismatch\n"]);
    assert.deepEqual(await get("/raft/stream/other/1", etcdHeaders), [404, "invalid path\n"]);
    assert.deepEqual(await get("/raft/stream/message/zz", etcdHeaders), [404, "invalid from\n"]);
    assert.deepEqual(await get("/raft/stream/message/9", etcdHeaders), [404, "error sender not found\n"]);
    assert.deepEqual(await get(stream, { ...etcdHeaders, "X-Raft-To": "3" }), [412, "to field mismatch\n"]);
    assert.deepEqual(await get("/members/promote/zz", etcdHeaders, "POST"), [404, "member zz not found in cluster\n"]);
    // etcd members pass the version check (and get the 404 above) until tenant settings exist.
    b.network.requireTenants(true);
    assert.deepEqual(await get("/raft/stream/message/9", etcdHeaders), [412, "incompatible version\n"]);
    const ours = { ...etcdHeaders, "X-Min-Cluster-Version": "99.0.0", "X-Etcd-Ts": "tenants" };
    assert.deepEqual(await get("/raft/stream/message/9", ours), [404, "error sender not found\n"]);
    b.network.requireReplacement(true);
    b.network.requireTenants(false);
    assert.deepEqual(await get("/raft/stream/message/9", etcdHeaders), [412, "incompatible version\n"]);
    const previousRelease = { ...ours, "X-Min-Cluster-Version": "99.1.0" };
    for (const headers of [ours, previousRelease])
      assert.deepEqual(await get("/raft/stream/message/9", headers), [404, "error sender not found\n"]);
    const [status, text] = await get("/raft/probing", {});
    assert.equal(status, 200);
    assert.equal((JSON.parse(text) as { OK: boolean }).OK, true);
  });
});

test("a member that lost its database fetches a peer's, completely or not at all", async () => {
  const a = await start(1n);
  const requester = await startLost(2n, a);
  const fetched = async (): Promise<number> => {
    let length = 0;
    for await (const chunk of (await requester.network.fetchStore(a.member, 2n))!) length += chunk.length;
    return length;
  };
  assert.equal(await fetched(), 300_000);
  assert.equal(
    (await fetch(`${a.member.peerURLs[0]}/members/snapshot`)).status,
    404,
    "a non-member cannot fetch the database",
  );
  a.store = chunksOf(3, true);
  await assert.rejects(fetched());
  // Two concurrent fetches, neither of which finishes before both have started.
  let opened = 0;
  let onBothOpened = (): void => {};
  const both = new Promise<void>((resolve) => (onBothOpened = resolve));
  a.openStore = async () => {
    if (++opened === 2) onBothOpened();
    await both;
    return chunksOf(3);
  };
  assert.deepEqual(await Promise.all([fetched(), fetched()]), [300_000, 300_000]);
});

test("a hash request has a longer timeout than a request for the member list", async (t) => {
  const a = await start(1n);
  const requester = new TestMember(2n);
  started.push(requester.network);
  const value = { hash: 7, compactRevision: 0, revision: 12, currentRevision: 13 };
  a.responses = { hashKv: { value }, members: { value: { clusterId, members: [] } } };
  t.mock.timers.enable({ apis: ["setTimeout"] });
  a.beforeResponse = () => t.mock.timers.tick(120_000);
  const call = <T extends PeerTopic>(rpc: PeerRpcRequest<T>): Promise<PeerRpcResponse<T>> =>
    new Promise((resolve) => requester.network.sendRequest(a.member, rpc, resolve));
  assert.deepEqual(await call({ topic: "hashKv", revision: 12 }), { value });
  assert.equal(await call({ topic: "members" }), null);
});

test("a peer replaces a member on request, or returns the original error", async () => {
  const a = await start(1n);
  const requester = await startLost(2n, a);
  const { peerURLs } = requester.member;
  const replace = (): Promise<PeerRpcResponse<"replaceMember">> =>
    new Promise((resolve) =>
      requester.network.sendRequest(a.member, { topic: "replaceMember", peerURLs, formerId: 2n }, resolve),
    );
  a.responses.replaceMember = { error: new ErrUnhealthy() };
  const rejected = await replace();
  assert.ok(rejected !== null && "error" in rejected && rejected.error instanceof ErrUnhealthy);
  a.responses.replaceMember = { value: 0xfedc_ba98_7654_3210n };
  assert.deepEqual(await replace(), { value: 0xfedc_ba98_7654_3210n });
  assert.deepEqual(a.requests.at(-1), { topic: "replaceMember", peerURLs, formerId: 2n });
  a.responses.members = { value: { clusterId, members: [a.member] } };
  const unlisted = await replace();
  assert.ok(unlisted !== null && "error" in unlisted, "a rejection does not pass for an unknown route");
});

test("a caller that impersonates a member can neither fetch the database nor replace a member", async () => {
  const a = await start(1n);
  const impostor = await startLost(3n, a);
  const member = await startLost(2n, a);
  a.responses.replaceMember = { value: 4n };
  a.openStore = () => assert.fail("the store was opened");
  for (const id of [1n, 2n, 3n]) assert.equal(await impostor.network.fetchStore(a.member, id), null);
  const [own, other] = [impostor.member.peerURLs, member.member.peerURLs];
  for (const peerURLs of [own, other, [...other, ...own], []]) {
    const response = await new Promise<PeerRpcResponse<"replaceMember">>((resolve) =>
      impostor.network.sendRequest(a.member, { topic: "replaceMember", peerURLs, formerId: 2n }, resolve),
    );
    assert.match(response !== null && "error" in response ? response.error.message : "", /no member has confirmed/);
  }
  // A download also probes the peer with requests for its version.
  const topics = a.requests.map(({ topic }) => topic).filter((topic) => topic !== "version");
  assert.deepEqual(new Set(topics), new Set(["members"]));
});
