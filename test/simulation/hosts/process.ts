/** One process on a simulated host: the real `EtcdServer`, which finds out by itself which member it is. */
import { silentLogger as logger, type Logger } from "../../../src/platform/base/index.js";
import type { Config } from "../../../src/platform/config/index.js";
import { Registry } from "../../../src/platform/metrics/index.js";
import { ErrTimeout, type EtcdError } from "../../../src/proto/errors/index.js";
import { clusterRpc } from "../../../src/proto/index.js";
import {
  BootstrapError,
  EtcdServer,
  type JoinPorts,
  type MemberClock,
  type MemberCore,
  type MemberStorage,
} from "../../../src/server/index.js";
import { SimpleTokens } from "../../../src/state/auth/index.js";
import { attributesIn } from "../../../src/state/membership/index.js";
import { HostClock } from "../member.js";
import { clockOf } from "../process.js";
import { Thread } from "../timeline.js";
import { HostPeers } from "./peers.js";
import type { Host, Site } from "./site.js";
import { HostStorage } from "./storage.js";

/** Delay between a member's removal and its shutdown, as in the real server. */
const removedDelayMs = 1000;
const callTimeoutMs = 10_000;

export class HostProcess {
  readonly site: Site;
  readonly host: Host;
  readonly config: Config;
  readonly main: Thread;
  /** Stands for the apply thread and the WAL's writer. */
  readonly background: Thread;
  readonly clock: MemberClock;
  readonly peers = new HostPeers(this);
  /** Null until Raft runs. */
  server: EtcdServer | null = null;
  /** Whether the member would serve clients. */
  isReady = false;
  readonly #logger: Logger;

  readonly failed = (error: unknown): void => {
    if (!this.main.alive) return;
    if (error instanceof BootstrapError) this.host.exit(error.message);
    else this.site.failed(error, this.host.name);
  };

  constructor(site: Site, host: Host, config: Config) {
    this.site = site;
    this.host = host;
    this.config = config;
    this.main = new Thread(site.timeline, this.failed);
    this.background = new Thread(site.timeline, this.failed);
    this.clock = clockOf(new HostClock(), site.timeline, this.main);
    const warn: Logger["warn"] = (message, fields) => site.note(host, `${message} ${String(fields?.["reason"] ?? "")}`);
    this.#logger = Object.assign(Object.create(logger) as Logger, { warn });
    this.main.run(1, () => void this.#start().catch(this.failed));
  }

  get core(): MemberCore | null {
    return this.server?.core ?? null;
  }

  kill(): void {
    for (const thread of [this.main, this.background]) thread.kill();
  }

  async #start(): Promise<void> {
    const { site, host, config, clock } = this;
    const unused = (): never => site.fail("no passwords are simulated", host.name);
    this.server = await EtcdServer.start({
      config,
      clock,
      prng: site.random.prng,
      tokens: new SimpleTokens(1000 * config.authTokenTtl, clock.nowMs),
      network: this.peers,
      sendReplies: () => {},
      openStorage: (hooks) => new HostStorage(this, hooks).open(),
      jobs: { hashPassword: unused, verifyPassword: unused, close: () => Promise.resolve() },
      registry: new Registry(),
      logger: this.#logger,
      fatal: (message, { error }) => {
        if (message !== "failed to check membership") site.fail("no fatal errors", `${host.name}: ${message}`);
        host.exit(String(error));
      },
      unblocked: () => {},
      stateChanged: () => {},
      removed: () => {
        site.toldToStop(host);
        this.main.run(removedDelayMs, () => host.exit("removed"));
      },
    });
    await this.server.core.ready;
    this.isReady = true;
  }

  /** Reports what the member writes and applies to the checks. */
  observe({ wal, apply }: Pick<MemberStorage, "wal" | "apply">): void {
    const { installation } = this.host.volume.owner!;
    const append = wal.append.bind(wal);
    wal.append = (work) => {
      for (const batch of work.batches)
        for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
          const id = attributesIn(batch, index)?.id;
          const known = installation.publications.get(id ?? 0n) ?? [];
          if (id !== undefined) installation.publications.set(id, [...known, { index, term: batch.term }]);
        }
      return append(work);
    };
    apply.onEntries = (_callIds, batch) => this.site.applied(this.host, batch);
  }

  quarantined(reason: string): void {
    if (this.host.volume.owner?.installation === this.site.installation)
      this.site.fail("only a leftover is quarantined", `${this.host.name}: ${reason}`);
  }

  get joinPorts(): JoinPorts {
    const { config, clock, peers: network, main } = this;
    return {
      config,
      logger: this.#logger,
      network,
      nowMs: clock.nowMs,
      sleep: (delayMs) => new Promise((resolve) => main.run(delayMs, resolve)),
      resolveHost: (name) => Promise.resolve([name]),
      connect: ({ member }) => ({
        // The cast is safe because `#callAsClient` returns the fields that a rejoin reads.
        invoke: (rpc, request) => this.#callAsClient(member.peerURLs[0]!, rpc, request) as Promise<never>,
        close: () => {},
      }),
    };
  }

  /** Makes one of the calls with which a member rejoins through an etcd member. */
  #callAsClient(url: string, rpc: unknown, request: unknown): Promise<unknown> {
    const { ID = 0n, peerURLs = [] } = request as { ID?: bigint; peerURLs?: string[] };
    const target = this.site.addresses.get(url)!;
    return new Promise((resolve, reject) => {
      this.main.run(callTimeoutMs, () => reject(new ErrTimeout()));
      const cluster = target.process?.core?.cluster;
      if (cluster === undefined || this.site.isCut(this.host, target)) return;
      const done = ({ error }: { readonly error: EtcdError | null }): void => {
        const members = [...cluster.view.members.values()].map(({ id, isLearner }) => ({ ID: id, isLearner }));
        this.main.run(1, () => (error === null ? resolve({ members }) : reject(error)));
      };
      if (rpc === clusterRpc.MemberRemove) cluster.reconfiguration.remove(ID, done);
      else if (rpc === clusterRpc.MemberAdd) cluster.reconfiguration.add(peerURLs, true, done);
      else cluster.barriers.linearizable((error) => done({ error }));
    });
  }
}
