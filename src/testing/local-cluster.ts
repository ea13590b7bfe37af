/** A running test cluster, and the faults that a test can inject into it. */
import { rm } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import {
  AuthError,
  ClosedError,
  connect,
  UnavailableError,
  type Client,
  type Session,
} from "../client/library/index.js";
import type { StartOptions, TestCluster, TestMember } from "./api.js";
import type { Certificates } from "./certificates.js";
import { clear, populate, rootUser } from "./contents.js";
import type { GuardedDirectory } from "./guarded-process.js";
import { initialClusterOf } from "./member-flags.js";
import type { MemberProcess } from "./member-process.js";
import type { PeerNetwork } from "./peer-network.js";

interface ClusterParts {
  readonly options: StartOptions;
  readonly program: string;
  readonly directory: GuardedDirectory;
  readonly members: readonly MemberProcess[];
  readonly certificates: Certificates | undefined;
  readonly network: PeerNetwork | undefined;
}

/** Only detects a hang. A busy machine may take many seconds. */
const readyMsMax = 120_000;
const attemptMs = 5000;
const pollMs = 20;

export class LocalCluster implements TestCluster {
  readonly endpoints: readonly string[];
  readonly connectOptions: TestCluster["connectOptions"];
  readonly env: Readonly<Record<string, string>>;
  readonly members: readonly MemberProcess[];
  readonly #parts: ClusterParts;
  #client: Client | undefined;
  #closed: Promise<void> | undefined;

  constructor(parts: ClusterParts) {
    const { members, certificates, options } = parts;
    const hasAuth = options.auth === true;
    this.#parts = parts;
    this.members = members;
    this.endpoints = members.map(({ endpoint }) => endpoint);
    this.connectOptions = {
      endpoints: this.endpoints,
      ...(certificates && { tls: certificates.tls }),
      ...(hasAuth && { user: rootUser }),
    };
    this.env = {
      ETCDCTL_ENDPOINTS: this.endpoints.join(),
      ...certificates?.env,
      ...(hasAuth && { ETCDCTL_USER: `${rootUser.name}:${rootUser.password}` }),
    };
  }

  get client(): Client {
    return this.#client!;
  }

  async start(): Promise<void> {
    await this.#parts.network?.isolate([]);
    await this.#launch(this.members);
    await this.#connect();
    await populate(this.client, this.#parts.options);
  }

  async leader(): Promise<TestMember> {
    for (const deadline = performance.now() + readyMsMax; performance.now() < deadline; await delay(pollMs)) {
      const connected = this.#connectedMembers();
      const statuses = await Promise.all(connected.map(({ endpoint }) => this.client.maintenance.status(endpoint)));
      const leaderId = statuses[0]?.leaderId;
      const leader = connected[statuses.findIndex(({ memberId }) => memberId === leaderId)];
      const isAgreed = leader !== undefined && statuses.every((status) => status.leaderId === leaderId);
      if (isAgreed && (await this.#haveIsolatedMembersNoticed())) return leader;
      if (!this.#hasQuorum()) throw new Error("the cluster has no quorum, so it cannot have a leader");
    }
    throw new Error("the members did not agree on a leader");
  }

  async kill(member?: TestMember): Promise<void> {
    await Promise.all(this.#select(member).map((each) => each.kill()));
  }

  async restart(member?: TestMember): Promise<void> {
    await this.kill(member);
    await this.#launch(this.#select(member));
  }

  async partition(member?: TestMember): Promise<void> {
    const { network } = this.#parts;
    if (member === undefined || network === undefined) return this.pause(member);
    this.#select(member)[0]!.isIsolated = true;
    await network.isolate(this.members.filter(({ isIsolated }) => isIsolated).map(({ peerUrl }) => peerUrl));
  }

  async pause(member?: TestMember): Promise<void> {
    for (const each of this.#select(member)) each.setPaused(true);
  }

  async heal(): Promise<void> {
    for (const member of this.#select(undefined)) {
      if (member.isPaused) member.setPaused(false);
      member.isIsolated = false;
    }
    await this.#parts.network?.isolate([]);
    await this.#untilServing();
  }

  async expireLease(lease: Session | bigint): Promise<void> {
    const id = typeof lease === "object" ? lease.id : lease;
    if (!(await this.client.leases.revoke(id))) throw new Error(`the lease ${id.toString(16)} does not exist`);
  }

  async reset(): Promise<void> {
    await this.heal();
    const stopped = this.members.filter(({ pid }) => pid === undefined);
    if (stopped.length > 0) await this.#launch(stopped);
    try {
      await this.#clear();
    } catch (error) {
      if (!(error instanceof AuthError)) throw error;
      // Only the test knows the credentials.
      await this.kill();
      for (const { dataDir } of this.members) await rm(dataDir, { recursive: true });
      await this.#launch(this.members);
      await this.#clear();
    }
    await populate(this.client, this.#parts.options);
  }

  close(): Promise<void> {
    return (this.#closed ??= this.#close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    await this.#client?.close();
    await Promise.all(this.members.map((member) => member.kill()));
    await this.#parts.network?.close();
    for (const { ports } of this.members) ports.release();
    await this.#parts.directory.remove();
  }

  /** The listener suppresses the warning about a restored cluster, which `reset` may cause. */
  async #connect(): Promise<void> {
    this.#client = await connect({ ...this.connectOptions, onEvent: () => {} });
  }

  async #clear(): Promise<void> {
    try {
      await this.client.count({ prefix: "\0" });
    } catch (error) {
      if (!(error instanceof ClosedError)) throw error;
      await this.#connect();
    }
    await clear(this.client, this.#parts.options.auth === true);
  }

  #select(member: TestMember | undefined): readonly MemberProcess[] {
    if (this.#closed !== undefined) throw new ClosedError("test cluster");
    const selected = this.members.filter((each) => member === undefined || each === member);
    if (selected.length === 0) throw new TypeError("the member must be an element of this cluster's members");
    return selected;
  }

  #connectedMembers(): readonly MemberProcess[] {
    return this.members.filter(({ pid, isPaused, isIsolated }) => pid !== undefined && !isPaused && !isIsolated);
  }

  /** Until it knows that it has no leader, an isolated member accepts writes, whose outcome is then unknown. */
  async #haveIsolatedMembersNoticed(): Promise<boolean> {
    const isolated = this.members.filter(
      ({ pid, isPaused, isIsolated }) => pid !== undefined && !isPaused && isIsolated,
    );
    const statuses = await Promise.all(isolated.map(({ endpoint }) => this.client.maintenance.status(endpoint)));
    return statuses.every(({ leaderId }) => !leaderId);
  }

  #hasQuorum(): boolean {
    return this.#connectedMembers().length > this.members.length / 2;
  }

  async #launch(members: readonly MemberProcess[]): Promise<void> {
    const { program, certificates, options } = this.#parts;
    const flags = [
      `--initial-cluster=${initialClusterOf(this.members)}`,
      // The page cache survives the death of a process, so this loses nothing in a test.
      "--unsafe-no-fsync",
      "--bcrypt-cost=4",
      ...(certificates?.flags ?? []),
      ...(options.flags ?? []),
    ];
    for (const member of members) member.launch(program, flags);
    await Promise.all(members.map((member) => member.listening(performance.now() + readyMsMax)));
    await this.#untilServing();
  }

  /** Waits until each member that can reach a quorum serves a linearizable request. */
  async #untilServing(): Promise<void> {
    if (!this.#hasQuorum()) return;
    const deadline = performance.now() + readyMsMax;
    await Promise.all(this.#connectedMembers().map((member) => this.#untilMemberServes(member, deadline)));
  }

  async #untilMemberServes(member: MemberProcess, deadline: number): Promise<void> {
    for (;;) {
      try {
        const client = await connect({ ...this.connectOptions, endpoints: member.endpoint, timeoutMs: attemptMs });
        try {
          return void (await client.count({ prefix: "\0" }));
        } finally {
          await client.close();
        }
      } catch (error) {
        // A rejection for lack of credentials shows that the member serves, if the test itself enabled authentication.
        if (error instanceof AuthError) return;
        if (!(error instanceof UnavailableError) || member.pid === undefined || performance.now() > deadline)
          throw member.startError(error);
      }
    }
  }
}
