/** Registers tests of the client library that run against both etcd-ts and etcd. */
import assert from "node:assert/strict";
import { once } from "node:events";
import type { TestContext } from "node:test";
import { connect, type Client, type ConnectOptions } from "../../../src/client/library/index.js";
import { startEtcd, type StartOptions, type TestCluster, type TestMember } from "../../../src/testing/index.js";
import { etcdTest, hangMs, ourCommand, testWithBoth, until, type EtcdBinaries } from "../../support/index.js";
import { debianDaemon, extendedTest, ourBinaries } from "../../support/index.js";
import { balancerNames, startBalancer, type BalancerName } from "./balancer.js";
import { ClientProxy } from "./client-proxy.js";

export class Fixture {
  readonly t: TestContext;
  readonly cluster: TestCluster;
  readonly programs: EtcdBinaries;
  readonly #balancer: BalancerName | undefined;
  readonly #clients: Client[] = [];
  readonly #proxies: ClientProxy[] = [];

  constructor(t: TestContext, cluster: TestCluster, programs: EtcdBinaries, balancer?: BalancerName) {
    this.#balancer = balancer;
    this.t = t;
    this.cluster = cluster;
    this.programs = programs;
  }

  /** A client that no injected fault affects. */
  get admin(): Client {
    return this.cluster.client;
  }

  async connect(options: ConnectOptions = {}): Promise<Client> {
    const client = await connect({
      ...this.cluster.connectOptions,
      timeoutMs: hangMs,
      closeTimeoutMs: hangMs,
      ...options,
    });
    this.#clients.push(client);
    return client;
  }

  async proxy(member: TestMember = this.cluster.members[0]!): Promise<ClientProxy> {
    const proxy = await ClientProxy.start(member.endpoint);
    this.#proxies.push(proxy);
    return proxy;
  }

  /** Returns a client that reaches the first member only through a proxy, which is behind the test's balancer, if any. */
  async proxied(options: ConnectOptions = {}): Promise<{ client: Client; proxy: ClientProxy }> {
    const proxy = await this.proxy();
    const endpoints =
      this.#balancer === undefined ? proxy.endpoint : await startBalancer(this.t, this.#balancer, [proxy.endpoint]);
    return { client: await this.connect({ endpoints, ...options }), proxy };
  }

  untilCount(prefix: string, count: number): Promise<void> {
    return until(async () => (await this.admin.count({ prefix })) === count, `${count} keys under ${prefix}`);
  }

  async close(): Promise<void> {
    for (const proxy of this.#proxies) proxy.heal();
    await Promise.all(this.#clients.map((client) => client.close()));
    for (const proxy of this.#proxies) proxy.close();
    await this.cluster.close();
  }
}

type TestBody = (fixture: Fixture) => Promise<void>;

export function libraryTest(name: string, options: StartOptions, body: TestBody): void {
  testWithBoth(name, (t, programs) => runWithFixture(t, programs, options, body));
}

/** Registers an extended test for each balancer. */
export function balancerTest(
  name: string,
  options: StartOptions,
  body: (fixture: Fixture, balancer: BalancerName) => Promise<void>,
): void {
  for (const balancer of balancerNames)
    extendedTest(`${name} (through ${balancer})`, async (t) => {
      if ((await debianDaemon(balancer)) === null) return t.skip("needs Debian's packages");
      await runWithFixture(t, ourBinaries, options, (fixture) => body(fixture, balancer), balancer);
    });
}

/** Runs a test that uses `Fixture.proxied` both directly and through each balancer. */
export function faultTest(name: string, options: StartOptions, body: TestBody): void {
  libraryTest(name, options, body);
  balancerTest(name, options, body);
}

/** Like `libraryTest`, but also combines the etcd-ts server with etcd's etcdctl, which is built on clientv3. */
export function etcdctlTest(name: string, body: TestBody, register = libraryTest): void {
  register(name, {}, body);
  etcdTest(`${name} (with etcd-ts and etcd's etcdctl)`, (t, programs) =>
    runWithFixture(t, { ...programs, etcd: ourCommand()[0]! }, {}, body),
  );
}

async function runWithFixture(
  t: TestContext,
  programs: EtcdBinaries,
  options: StartOptions,
  body: TestBody,
  balancer?: BalancerName,
): Promise<void> {
  const fixture = new Fixture(t, await startEtcd({ ...options, program: programs.etcd }), programs, balancer);
  // The timer also keeps the process alive, so that a promise that never settles is reported as a timeout.
  let timer: NodeJS.Timeout | undefined;
  const hung = new Promise<never>((_, reject) => (timer = setTimeout(reject, hangMs, new Error("the test timed out"))));
  try {
    await Promise.race([body(fixture), hung]);
  } finally {
    clearTimeout(timer);
    await fixture.close();
  }
}

/** Returns a function that reads the next item of `source`. */
export function reader<T>(source: AsyncIterable<T>): () => Promise<T> {
  const iterator = source[Symbol.asyncIterator]();
  return async () => {
    const result = await iterator.next();
    assert.ok(result.done !== true, "the iterator ended");
    return result.value;
  };
}

/** Waits until `signal` is aborted, and returns its reason. */
export async function abortOf(signal: AbortSignal): Promise<unknown> {
  if (!signal.aborted) await once(signal, "abort");
  return signal.reason;
}

/** Tracks whether a promise has settled. */
export function track<T>(promise: Promise<T>): { readonly promise: Promise<T>; isSettled: boolean } {
  const tracked = { promise, isSettled: false };
  const settle = (): void => void (tracked.isSettled = true);
  promise.then(settle, settle);
  return tracked;
}

export const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

/** A TTL that no stall of a busy machine exceeds. */
export const longTtl = { ttl: 600 } as const;
