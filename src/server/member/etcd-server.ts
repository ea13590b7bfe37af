/**
 * Assembles a member from its components, and starts and stops it. Production and the simulation both do so with
 * `EtcdServer.start`, and differ only in the ports that they pass (ports.ts).
 *
 * Thread: main.
 */
import { quotaBytesOf } from "../../apply/index.js";
import { Passwords } from "../../jobs/index.js";
import { AlarmBoard, type ProfileRequest } from "../../platform/base/index.js";
import { hasFeature, type Config } from "../../platform/config/index.js";
import type { Tokens } from "../../state/auth/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { WalStats } from "../../storage/wal/index.js";
import type { Backups } from "../backup/backups.js";
import { backupQueryOf } from "../backup/leader-check.js";
import { decodeLogMetadata } from "../bootstrap/bootstrap.js";
import { Containment } from "../disk/containment.js";
import { DiskSpace } from "../disk/disk-space.js";
import { DivergenceCheck } from "../divergence/divergence-check.js";
import type { HistoryFile } from "../divergence/history-file.js";
import { AutoMaintenance } from "../maintenance/auto-maintenance.js";
import { Defragmentations } from "../maintenance/defragmentations.js";
import type { ApplyClient, ApplyEvent } from "../requests/apply-client.js";
import { Replies } from "../requests/replies.js";
import type { CancelTimer, MemberClock } from "./clock.js";
import { CommitMonitor } from "./commit-monitor.js";
import { growthPollMs } from "./growth-collector.js";
import { MemberCore } from "./member-core.js";
import { PeerService } from "./peer-service.js";
import type { MemberPorts, MemberStorage } from "./ports.js";
import { Ticker } from "./ticker.js";

/** Interval between checks of the free disk space, of divergence, and of whether to return unused memory to the OS. */
export const checkIntervalMs = 1000;

export class EtcdServer {
  readonly config: Config;
  readonly clock: MemberClock;
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly replies: Replies;
  /** Defragmentations requested by clients or by automatic maintenance. */
  readonly defragmentations: Defragmentations;
  /** Proposals, reads and Raft state. */
  readonly core: MemberCore;
  readonly snapshots: MemberStorage["clientSnapshots"];
  readonly passwords: Passwords;
  readonly tokens: Tokens;
  readonly commitMonitor: CommitMonitor;
  /** Undefined with --divergence-check=false. */
  readonly divergence: DivergenceCheck | undefined;
  /** Undefined without --contain-growth. */
  readonly containment: Containment | undefined;
  readonly history: HistoryFile;
  readonly #ports: MemberPorts;
  readonly #storage: MemberStorage;
  readonly #disk: DiskSpace;
  readonly #backups: Backups | undefined;
  readonly #maintenance: AutoMaintenance;
  readonly #timers: CancelTimer[] = [];
  /** Whether the WAL is being closed. Writes that complete from then on must not make Raft write more. */
  #isClosingWal = false;

  /**
   * Opens or creates the member's data and starts it. Resolves when Raft is running, which is before it can serve
   * clients.
   */
  static async start(ports: MemberPorts): Promise<EtcdServer> {
    let server: EtcdServer | null = null;
    const storage = await ports.openStorage({
      durable: (token) => server && server.#onDurable(token),
      progress: () => server && server.#onProgress(),
      leases: (view, start) => server?.core.leases.handleEvents(view, start),
      event: (event) => server && server.#onApplyEvent(event),
    });
    const disk = await measureDisk(ports, storage);
    await storage.history.saveIfOutdated();
    server = new EtcdServer(ports, storage, disk);
    // A new member has no data to check yet.
    if (!storage.isNew && hasFeature(ports.config, "InitialCorruptCheck")) await server.core.corruption?.initial();
    server.#run();
    return server;
  }

  private constructor(ports: MemberPorts, storage: MemberStorage, disk: DiskSpace) {
    const { config } = ports;
    const { identity, apply } = storage;
    this.#ports = ports;
    this.#storage = storage;
    this.#disk = disk;
    this.config = config;
    this.clock = ports.clock;
    this.tokens = ports.tokens;
    this.memberId = identity.memberId;
    this.clusterId = identity.clusterId;
    this.snapshots = storage.clientSnapshots;
    this.history = storage.history;
    this.replies = new Replies(ports.sendReplies);
    this.passwords = new Passwords(ports.jobs, {
      cost: config.bcryptCost,
      threadsMax: ports.passwordThreads ?? 1,
      nowMs: ports.clock.nowMs,
    });
    this.#backups = storage.openBackups();
    const core = (this.core = this.#makeCore());
    const defragmentations = (this.defragmentations = new Defragmentations(this.replies));
    const parts = { ...ports, ...storage, core, disk, defragmentations };
    this.containment = config.containGrowth
      ? new Containment({
          ...parts,
          quotaBytes: quotaBytesOf(config.quotaBackendBytes),
          showsNames: config.metricsKeyNames,
        })
      : undefined;
    this.divergence = config.divergenceCheck ? this.#makeDivergenceCheck() : undefined;
    this.#maintenance = new AutoMaintenance({ ...parts, localId: identity.memberId });
    this.commitMonitor = new CommitMonitor({
      ...ports,
      raft: core.raft,
      symptoms: core.symptoms,
      progress: apply.progress,
    });
    defragmentations.subscribe(this.commitMonitor);
    defragmentations.subscribe(core.priority);
  }

  #makeCore(): MemberCore {
    const { clock, alarmBoard } = this.#ports;
    const { identity, wal, apply, peerSnapshots, marks } = this.#storage;
    const dependencies = {
      ...this.#ports,
      ...clock,
      identity,
      wal,
      apply,
      hashes: apply,
      snapshots: peerSnapshots,
      replies: this.replies,
      disk: this.#disk,
      backups: this.#backups,
      history: this.history,
      alarmBoard: alarmBoard && new AlarmBoard(alarmBoard),
      startMs: clock.wallMs(),
      onLogLoss: marks.setLost,
      removed: () => this.#onRemoved(),
    };
    return new MemberCore(dependencies, this.#storage);
  }

  #makeDivergenceCheck(): DivergenceCheck {
    const { identity, wal, apply, ready, marks } = this.#storage;
    return new DivergenceCheck({
      ...this.#ports,
      identity,
      directoryId: Buffer.from(decodeLogMetadata(wal.metadata).pairId).toString("hex"),
      startIndex: ready.consistentIndex,
      core: this.core,
      apply,
      history: this.history,
      mark: marks.quarantine,
    });
  }

  /** Connects the member to its peers, and starts Raft and the timers. */
  #run(): void {
    const { core } = this;
    const { config, clock, network, garbage } = this.#ports;
    const { identity, start, wal, apply, ready, peerSnapshots, marks } = this.#storage;
    // Another installation with the same IDs can have reported the removal, and --force-new-cluster overrides it.
    if (config.checkMembership) marks.setRemoved(false);
    void peerSnapshots.dropUpTo(ready.consistentIndex);
    const ticker = new Ticker({ ...clock, intervalMs: config.heartbeatInterval, tick: () => this.#tick() });
    this.#timers.push(
      () => ticker.stop(),
      start.follow(core, (error) => this.#ports.fatal("failed to check membership", { error })),
      clock.every(checkIntervalMs, () => this.#check()),
    );
    if (garbage !== undefined) this.#timers.push(clock.every(growthPollMs, () => this.#pollGarbage()));
    network.attach(
      new PeerService({
        core,
        identity,
        start,
        electionMs: config.electionTimeout,
        snapshots: peerSnapshots,
        hashes: apply,
        tokens: this.tokens,
        maintenance: this.#maintenance,
        guard: this.divergence,
        backsUp: this.#backups !== undefined,
        removed: () => this.#onRemoved(),
        heartbeatReceived: () => ticker.heartbeatReceived(),
      }),
    );
    network.followWal(wal.handle);
    core.start();
    this.divergence?.start();
    this.#backups?.start(core, backupQueryOf(network, core.cluster.view));
    void this.#disk.poll();
  }

  #tick(): void {
    this.core.tick();
    this.commitMonitor.tick();
    this.tokens.tick();
    this.#storage.start.tick();
  }

  #check(): void {
    void this.#disk.poll();
    void this.history.saveIfChanged();
    this.divergence?.tick();
    if (this.core.isQuarantined) this.#storage.apply.quarantined();
    this.containment?.tick();
    this.#ports.idleMemory?.tick();
  }

  #pollGarbage(): void {
    this.#ports.garbage?.poll();
    this.core.requests.checkUnblocked();
  }

  #onDurable(token: number): void {
    if (!this.#isClosingWal) this.core.onDurable(token);
  }

  #onProgress(): void {
    this.#backups?.applied();
    if (!this.#isClosingWal) this.core.onProgress();
  }

  #onApplyEvent(event: ApplyEvent): void {
    if (event.type === "defragmenting" || event.type === "defragmented") return this.defragmentations.onEvent(event);
    if (event.type === "auth" || event.type === "installed") this.#updateTokens(event);
    if (!this.#isClosingWal) this.core.onApplyEvent(event);
    if (event.type === "installed") void this.#storage.peerSnapshots.dropUpTo(event.index);
  }

  /** This cannot be left to the API, which starts after the member has applied the logins that it missed while down. */
  #updateTokens(event: Extract<ApplyEvent, { type: "auth" | "installed" }>): void {
    if (!event.auth.isEnabled) this.tokens.clear();
    if (event.type === "installed") return event.invalidatedUsers.forEach((user) => this.tokens.invalidateUser(user));
    const { login, invalidatedUser } = event;
    if (invalidatedUser !== null) this.tokens.invalidateUser(invalidatedUser);
    if (login !== null) this.tokens.loggedIn(login.user, login.token);
  }

  #onRemoved(): void {
    if (this.config.checkMembership) this.#storage.marks.setRemoved(true);
    this.divergence?.stop();
    this.#ports.removed();
  }

  /** The progress last reported by the apply thread. */
  get applied(): Readonly<ApplyClient["progress"]> {
    return this.#storage.apply.progress;
  }
  get walStats(): WalStats {
    return this.#storage.wal.stats();
  }

  /** Returns the apply thread's metrics in text format. */
  applyMetrics(): Promise<string> {
    return this.#storage.apply.metrics();
  }

  /** Returns whether this is the password of the user root. */
  async isRootPassword(password: string): Promise<boolean> {
    return this.passwords.verify(password, await this.#storage.apply.rootPasswordHash());
  }

  /** Returns a `ThreadProfile` of the apply thread as JSON, or null if a profile is already being recorded. */
  applyProfile(request: ProfileRequest): Promise<string | null> {
    return this.#storage.apply.profile(request);
  }

  /**
   * Registers a listener for the call IDs of committed entries. An ID of 0 means that no local call waits for the
   * entry.
   */
  onCommitted(listener: (callIds: Uint32Array) => void): void {
    this.#storage.apply.onEntries = listener;
  }

  /** Sets the apply thread's minimum log level. */
  set logLevel(level: string) {
    this.#storage.apply.setLogLevel(level);
  }

  /**
   * Shuts down gracefully: transfers leadership, closes peer connections, flushes the backend and the WAL, and releases
   * the data directory.
   */
  async stop(): Promise<void> {
    this.#maintenance.stop();
    await this.#transferLeadership();
    await this.#backups?.stop();
    for (const cancel of this.#timers) cancel();
    this.core.requests.close();
    this.core.raft.sendCommit();
    await this.#ports.network.close();
    this.core.raft.stop();
    await this.snapshots.stop();
    await Promise.all([this.#storage.apply.stop(), this.history.save()]);
    await this.#ports.jobs.close();
    this.#isClosingWal = true;
    await this.#storage.wal.close();
    this.#storage.release();
  }

  /** Transfers leadership if this member is the leader and a peer can take over. */
  #transferLeadership(): Promise<void> {
    return new Promise((resolve) => {
      this.core.cluster.transfer.transferBeforeShutdown((error) => {
        const fields = { "local-member-id": memberIdText(this.memberId), error: error?.message };
        if (error !== null) this.#ports.logger.warn("leadership transfer failed", fields);
        resolve();
      });
    });
  }
}

async function measureDisk(
  { logger, registry }: MemberPorts,
  { volumes, wal, apply }: MemberStorage,
): Promise<DiskSpace> {
  const disk = new DiskSpace({
    volumes,
    wal,
    progress: apply.progress,
    failed: (error) => logger.warn("failed to read or reserve free disk space", { error: String(error) }),
  });
  const spaceLow = registry.gauge("etcd_disk_space_low");
  disk.onPoll((isLow) => spaceLow.set(isLow ? 1 : 0));
  const spaceScarce = registry.gauge("etcd_disk_space_scarce");
  disk.onPoll(() => spaceScarce.set(disk.isScarce ? 1 : 0));
  await disk.poll();
  return disk;
}
