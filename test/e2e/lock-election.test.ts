/**
 * Compares locks and elections with etcd's. The same scenarios run step by step on both servers, over gRPC and
 * HTTP/JSON, and the responses are compared, including their revisions. Further tests check how etcd-ts handles blocked
 * calls.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import http2 from "node:http2";
import { after, before, test } from "node:test";
import {
  base64,
  decodeMessage,
  encodeMessage,
  etcdBinaries,
  frame,
  GrpcClient,
  GrpcStream,
  hangMs,
  HttpClient,
  type JsonObject,
  LineStream,
  Member,
  metricBecomes,
  optionsWithFixedIds,
  ourCommand,
  readMetric,
  rpcTypes,
  temporaryDir,
  until,
} from "../support/index.js";
import { startPair, type PairMember } from "./pair.js";

const cache = await etcdBinaries();
const skip = cache.kind === "ready" ? false : cache.reason;

let pair: Awaited<ReturnType<typeof startPair>>;

before(async () => {
  if (cache.kind === "ready") pair = await startPair(cache.binaries.etcd, ourCommand());
});

after(async () => {
  if (cache.kind === "ready") await pair.stop();
});

/** Masks what may differ between two members: IDs, the Raft term, and whitespace that depends on the build. */
const normalize = (text: string): string =>
  text
    .replace(/"(cluster_?id|member_?id|raft_?term)": ?"\d+"/gi, '"$1":"n"')
    .replaceAll("\u00a0", " ")
    .replaceAll(', "', ',"');

/** A call in flight. */
interface PendingCall {
  /** The response or the error, as text. */
  readonly response: Promise<string>;
  cancel(): void;
}

/** A stream of responses. */
interface ResponseStream {
  next(): Promise<string>;
  close(): void;
}

/** A way to call a member: gRPC or the JSON gateway. */
interface Transport {
  readonly name: string;
  call(port: number, service: string, method: string, body: JsonObject, deadline?: string): PendingCall;
  observe(port: number, body: JsonObject): ResponseStream;
}

const textOf = (type: string, message: Uint8Array): string =>
  normalize(JSON.stringify(decodeMessage(type, message).plain));

const next = async (stream: GrpcStream, type: string): Promise<string> => {
  const [message] = stream.drainMessages();
  if (message !== undefined) return textOf(type, message);
  if (stream.end !== null) return `${stream.end.status} ${stream.end.message}`;
  await stream.changed(hangMs);
  if (stream.end === null) {
    const [arrived] = stream.drainMessages();
    return arrived === undefined ? "nothing" : textOf(type, arrived);
  }
  return next(stream, type);
};

const open = (port: number, path: [string, string], body: JsonObject, headers: Record<string, string>): GrpcStream => {
  const stream = new GrpcStream(port, `/${path.join("/")}`, headers);
  stream.send(encodeMessage(rpcTypes(...path).request, body));
  stream.halfClose();
  return stream;
};

const grpc: Transport = {
  name: "grpc",
  call: (port, service, method, body, deadline) => {
    const stream = open(port, [service, method], body, deadline === undefined ? {} : { "grpc-timeout": deadline });
    const response = next(stream, rpcTypes(service, method).response).finally(() => stream.close());
    return { response, cancel: () => stream.close() };
  },
  observe: (port, body) => {
    const path: [string, string] = ["v3electionpb.Election", "Observe"];
    const stream = open(port, path, body, {});
    return { next: () => next(stream, rpcTypes(...path).response), close: () => stream.close() };
  },
};

const gatewayPrefixes: Readonly<Record<string, string>> = {
  "v3lockpb.Lock": "lock",
  "v3electionpb.Election": "election",
  "etcdserverpb.KV": "kv",
};
const names: Readonly<Record<string, string>> = { LeaseGrant: "lease/grant", LeaseRevoke: "lease/revoke" };

const gateway: Transport = {
  name: "gateway",
  call: (port, service, method, body, deadline) => {
    const client = new HttpClient(port);
    const path = `/v3/${names[method] ?? `${gatewayPrefixes[service]}/${method.toLowerCase()}`}`;
    const headers = deadline === undefined ? {} : { "Grpc-Timeout": deadline };
    const response = client
      .send({ method: "POST", path, headers, body: Buffer.from(JSON.stringify(body)) })
      .then((reply) => `${reply.status} ${normalize(reply.body.toString())}`)
      .catch(() => "gone")
      .finally(() => client.close());
    return { response, cancel: () => client.close() };
  },
  observe: (port, body) => {
    const stream = new LineStream({ port, path: "/v3/election/observe", body: JSON.stringify(body) });
    return { next: async () => normalize((await stream.line()) ?? "the end"), close: () => stream.close() };
  },
};

/** Runs one scenario on one member and records a transcript of the responses. */
class ScenarioRun {
  readonly transcript: string[] = [];
  readonly #transport: Transport;
  readonly #port: number;

  constructor(transport: Transport, { member }: PairMember) {
    this.#transport = transport;
    this.#port = member.port;
  }

  start(service: string, method: string, body: JsonObject, deadline?: string): PendingCall {
    return this.#transport.call(this.#port, service, method, body, deadline);
  }

  lock(name: string, lease: number, deadline?: string): PendingCall {
    return this.start("v3lockpb.Lock", "Lock", { name: base64(name), lease }, deadline);
  }

  campaign(name: string, lease: number, value: string): PendingCall {
    return this.start("v3electionpb.Election", "Campaign", { name: base64(name), lease, value: base64(value) });
  }

  observe(name: string): ResponseStream {
    return this.#transport.observe(this.#port, { name: base64(name) });
  }

  async record(what: string, call: PendingCall): Promise<void> {
    this.transcript.push(`${what}: ${await call.response}`);
  }

  async election(what: string, method: string, body: JsonObject): Promise<void> {
    await this.record(what, this.start("v3electionpb.Election", method, body));
  }

  async unlock(key: string): Promise<void> {
    await this.record(`unlock ${key}`, this.start("v3lockpb.Lock", "Unlock", { key: base64(key) }));
  }

  async grant(id: number, ttl = 600): Promise<void> {
    await this.start("etcdserverpb.Lease", "LeaseGrant", { ID: id, TTL: ttl }).response;
  }

  async revoke(id: number): Promise<void> {
    await this.start("etcdserverpb.Lease", "LeaseRevoke", { ID: id }).response;
  }

  /** Waits until the lock or election has exactly `count` contenders. */
  async waitForContenders(name: string, count: number): Promise<void> {
    const type = "etcdserverpb.RangeResponse";
    const areThere = async (): Promise<boolean> => {
      const range = {
        key: base64(`${name}/`),
        range_end: base64(`${name}0`),
        rangeEnd: base64(`${name}0`),
        count_only: true,
      };
      const stream = open(this.#port, ["etcdserverpb.KV", "Range"], range, {});
      const text = await next(stream, type);
      stream.close();
      return Number((JSON.parse(text) as { count?: string }).count ?? 0) === count;
    };
    await until(areThere, `${count} contenders for ${name}`);
  }
}

type Steps = (run: ScenarioRun, name: string, lease: number) => Promise<void>;

/** The scenarios. Each gets its own lock or election name, and its own lease IDs starting at `lease`. */
const scenarios: Readonly<Record<string, Steps>> = {
  "a lock passes from its holder to the next waiter": async (run, name, lease) => {
    await run.grant(lease);
    await run.grant(lease + 1);
    await run.record("first", run.lock(name, lease));
    await run.record("the same again", run.lock(name, lease));
    const second = run.lock(name, lease + 1);
    await run.waitForContenders(name, 2);
    await run.unlock(`${name}/${lease.toString(16)}`);
    await run.record("second", second);
    await run.unlock(`${name}/${(lease + 1).toString(16)}`);
    await run.unlock(`${name}/none`);
  },
  "three contenders queue in order": async (run, name, lease) => {
    const waiting: PendingCall[] = [];
    for (let i = 0; i < 3; i++) {
      await run.grant(lease + i);
      waiting.push(run.lock(name, lease + i));
      await run.waitForContenders(name, i + 1);
    }
    // The second contender's key is deleted, so the third now waits for the first.
    await run.revoke(lease + 1);
    await run.waitForContenders(name, 2);
    await run.record("first", waiting[0]!);
    await run.unlock(`${name}/${lease.toString(16)}`);
    await run.record("third", waiting[2]!);
    // The second contender notices that its lease is gone only when no older key is left.
    await run.record("second", waiting[1]!);
  },
  "an expired lease releases the lock": async (run, name, lease) => {
    await run.grant(lease, 2);
    await run.grant(lease + 1);
    await run.record("first", run.lock(name, lease));
    await run.record("second", run.lock(name, lease + 1));
  },
  "a canceled waiter leaves no key": async (run, name, lease) => {
    for (let i = 0; i < 3; i++) await run.grant(lease + i);
    await run.record("first", run.lock(name, lease));
    const second = run.lock(name, lease + 1);
    await run.waitForContenders(name, 2);
    second.cancel();
    await run.waitForContenders(name, 1);
    const third = run.lock(name, lease + 2);
    await run.waitForContenders(name, 2);
    await run.unlock(`${name}/${lease.toString(16)}`);
    await run.record("third", third);
  },
  "invalid requests are rejected": async (run, name, lease) => {
    await run.record("unknown lease", run.lock(name, lease + 9));
    await run.record("negative lease", run.lock(name, -5));
    await run.unlock("");
    await run.record("unknown lease", run.campaign(name, lease + 9, "v"));
    await run.election("no leader", "Leader", { name: base64(name) });
    await run.election("no leader field", "Proclaim", {});
    await run.election("no leader field", "Resign", {});
    await run.election("an empty one", "Proclaim", { leader: { lease: 1 } });
    await run.election("an empty one", "Resign", { leader: { lease: 1 } });
    await run.record("too large a name", run.lock("x".repeat(1 << 20), lease));
    await run.election("no leader for a long name", "Leader", { name: base64("x".repeat(2_000_000)) });
  },
  "the empty name is valid": async (run, _name, lease) => {
    await run.grant(lease);
    await run.record("lock", run.lock("", lease));
    await run.election("leader", "Leader", {});
    await run.unlock(`/${lease.toString(16)}`);
  },
  "a lease is granted if the request has none": async (run, name) => {
    const response = await run.lock(name, 0).response;
    run.transcript.push(response.replace(/"key": ?"[^"]+"/, '"key":"granted"'));
    await run.waitForContenders(name, 1);
  },
  "a leader is elected, proclaims and resigns": async (run, name, lease) => {
    await run.grant(lease);
    await run.grant(lease + 1);
    const seen = run.observe(name);
    const first = await run.campaign(name, lease, "one").response;
    run.transcript.push(first);
    run.transcript.push(`seen ${await seen.next()}`);
    await run.record("the same value again", run.campaign(name, lease, "one"));
    await run.record("another value", run.campaign(name, lease, "two"));
    run.transcript.push(`seen ${await seen.next()}`);
    const second = run.campaign(name, lease + 1, "three");
    await run.waitForContenders(name, 2);
    await run.election("leader", "Leader", { name: base64(name) });
    const rev = Number(/"rev": ?"(\d+)"/.exec(first)![1]);
    const leader = { name: base64(name), key: base64(`${name}/${lease.toString(16)}`), rev, lease };
    await run.election("proclaims", "Proclaim", { leader, value: base64("four") });
    run.transcript.push(`seen ${await seen.next()}`);
    await run.election("is no leader", "Proclaim", { leader: { ...leader, rev: rev + 1 }, value: base64("five") });
    await run.election("resigns for another", "Resign", { leader: { ...leader, rev: rev + 1 } });
    await run.election("resigns", "Resign", { leader });
    await run.record("second", second);
    run.transcript.push(`seen ${await seen.next()}`);
    await run.election("resigns again", "Resign", { leader });
    await run.election("leader", "Leader", { name: base64(name) });
    await run.revoke(lease + 1);
    await run.election("leader", "Leader", { name: base64(name) });
    seen.close();
  },
  "a candidate that cancels is not elected": async (run, name, lease) => {
    await run.grant(lease);
    await run.grant(lease + 1);
    await run.record("first", run.campaign(name, lease, "one"));
    const second = run.campaign(name, lease + 1, "two");
    await run.waitForContenders(name, 2);
    second.cancel();
    await run.waitForContenders(name, 1);
    await run.revoke(lease);
    await run.election("leader", "Leader", { name: base64(name) });
  },
};

for (const transport of [grpc, gateway]) {
  for (const [index, [title, steps]] of Object.entries(scenarios).entries()) {
    test(`${transport.name}: ${title}, as in etcd`, { skip }, async () => {
      const name = `${transport.name}-${index}`;
      const lease = 1000 * (index + 1) + (transport === grpc ? 0 : 100);
      const transcripts = await Promise.all(
        [pair.etcd, pair.ours].map(async (member) => {
          const run = new ScenarioRun(transport, member);
          await steps(run, name, lease);
          return run.transcript;
        }),
      );
      assert.ok(transcripts[0]!.length > 0);
      assert.deepEqual(transcripts[1], transcripts[0]);
    });
  }
}

for (const [i, transport] of [grpc, gateway].entries())
  test(`${transport.name}: a lock call that times out leaves no key`, { skip }, async () => {
    const run = new ScenarioRun(transport, pair.ours);
    const [name, lease] = [`deadline-${transport.name}`, 93_000 + 10 * i];
    for (const id of [lease, lease + 1]) await run.grant(id);
    await run.lock(name, lease).response;
    const revision = (): Promise<number> => readMetric(pair.ours.member.port, "etcd_debugging_mvcc_current_revision");
    const before = await revision();
    // If the deadline expired before the key was created, the attempt proves nothing. Retry with a longer one.
    for (let ms = 300; (await revision()) === before; ms *= 3) await run.lock(name, lease + 1, `${ms}m`).response;
    await run.waitForContenders(name, 1);
  });

test("a canceled waiter leaves no key, even if its token is no longer valid", async (t) => {
  const dir = await temporaryDir();
  const member = await Member.start(await optionsWithFixedIds(ourCommand(), dir.path, ["--bcrypt-cost=4"]));
  t.after(() => member.kill().then(dir.remove));
  const post = async (
    path: string,
    body: object,
    token = "",
    signal: AbortSignal | null = null,
  ): Promise<JsonObject> => {
    const request = {
      method: "POST",
      body: JSON.stringify(body),
      headers: token ? { authorization: token } : {},
      signal,
    };
    const response = await fetch(`http://127.0.0.1:${member.port}/v3/${path}`, request);
    assert.equal(response.status, 200, path);
    return (await response.json()) as JsonObject;
  };
  for (const name of ["root", "job"]) {
    await post("auth/user/add", { name, password: "secret" });
    await post("auth/user/grant", { user: name, role: "root" });
  }
  await post("kv/put", { key: base64("job/holder") });
  await post("auth/enable", {});
  const logIn = async (name: string): Promise<string> =>
    (await post("auth/authenticate", { name, password: "secret" }))["token"] as string;
  const caller = new AbortController();
  const waiting = assert.rejects(
    post("lock/lock", { name: base64("job"), lease: "0" }, await logIn("job"), caller.signal),
  );
  await metricBecomes(member.port, "etcd_debugging_mvcc_watcher_total", 1);
  await post("auth/user/changepw", { name: "job", password: "other" }, await logIn("root"));
  caller.abort();
  await waiting;
  const root = await logIn("root");
  const queue = { key: base64("job/"), range_end: base64("job0") };
  await until(async () => (await post("kv/range", queue, root))["count"] === "1", "the deletion of the key");
});

test("rejects malformed messages with etcd's error text", { skip }, async () => {
  const bodies = [Buffer.from([0x0a, 0x05]), Buffer.from([0x07])];
  for (const path of ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign", "/v3electionpb.Election/Observe"]) {
    for (const body of bodies) {
      const texts = [];
      for (const { member } of [pair.etcd, pair.ours]) {
        const client = new GrpcClient(member.port);
        const { status, message } = await client.unary(path, body);
        client.close();
        texts.push(`${status} ${normalize(message)}`);
      }
      assert.equal(texts[1], texts[0], path);
    }
  }
});

test(
  "many waiters on one connection block no other call, and leave nothing behind when it closes",
  { skip },
  async () => {
    const { member } = pair.ours;
    const run = new ScenarioRun(grpc, pair.ours);
    const name = "many";
    const waiters = 3000;
    await run.grant(90_000);
    await run.grant(90_001);
    await run.lock(name, 90_000).response;
    const session = http2.connect(`http://127.0.0.1:${member.port}`);
    session.on("error", () => {});
    const call = (path: string, message: Uint8Array): http2.ClientHttp2Stream => {
      const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers" };
      const stream = session.request(headers);
      stream.on("error", () => {});
      stream.end(frame(message));
      return stream;
    };
    const request = encodeMessage("v3lockpb.LockRequest", { name: base64(name), lease: 90_001 });
    for (let i = 0; i < waiters; i++) call("/v3lockpb.Lock/Lock", request);
    await metricBecomes(member.port, "etcd_debugging_mvcc_watcher_total", waiters);
    const range = call("/etcdserverpb.KV/Range", encodeMessage("etcdserverpb.RangeRequest", { key: base64("a") }));
    await once(range, "data");
    session.destroy();
    await metricBecomes(member.port, "etcd_debugging_mvcc_watcher_total", 0);
    await run.waitForContenders(name, 1);
    // As in etcd, the transactions that a lock makes internally are not counted as client RPCs.
    const txns = 'grpc_server_started_total{grpc_method="Txn",grpc_service="etcdserverpb.KV",grpc_type="unary"}';
    assert.equal(await readMetric(member.port, txns), 0);
  },
);

test("an observer that stops reading misses no update", { skip }, async () => {
  const { member } = pair.ours;
  const run = new ScenarioRun(grpc, pair.ours);
  const name = "slow";
  const proclaims = 200;
  await run.grant(91_000);
  const first = await run.campaign(name, 91_000, "0").response;
  const rev = Number(/"rev":"(\d+)"/.exec(first)![1]);
  const stream = new LineStream({
    port: member.port,
    path: "/v3/election/observe",
    body: JSON.stringify({ name: base64(name) }),
  });
  await stream.line();
  await stream.pause(true);
  const leader = { name: base64(name), key: base64(`${name}/${(91_000).toString(16)}`), rev, lease: 91_000 };
  const padding = "x".repeat(64 << 10);
  for (let i = 1; i <= proclaims; i++) {
    const value = base64(`${i} ${padding}`);
    await run.start("v3electionpb.Election", "Proclaim", { leader, value }).response;
  }
  await stream.pause(false);
  for (let i = 1; i <= proclaims; i++) {
    const { result } = JSON.parse((await stream.line())!) as { result: { kv: { value: string } } };
    assert.equal(Buffer.from(result.kv.value, "base64").toString().split(" ")[0], String(i));
  }
  stream.close();
  await metricBecomes(member.port, "etcd_debugging_mvcc_watcher_total", 0);
});

test("a member shuts down while calls are blocked", { skip }, async () => {
  const run = new ScenarioRun(grpc, pair.ours);
  await run.grant(92_000);
  await run.grant(92_001);
  await run.lock("stop", 92_000).response;
  const waits = run.lock("stop", 92_001);
  await run.waitForContenders("stop", 2);
  const seen = run.observe("nobody");
  const { code, signal } = await pair.ours.member.stop();
  assert.ok(code === 0 || signal === "SIGTERM", `exited with ${code} ${signal}`);
  await waits.response;
  seen.close();
});
