/** The Maintenance service, and compaction. */
import * as proto from "../../../proto/index.js";
import { Channel, onAbort, SnapshotDigest, type ChannelOptions } from "../../core/index.js";
import type { Alarm, HistoryHash, Maintenance, MemberStatus } from "../api/admin.js";
import type { Abortable, CallOptions } from "../api/common.js";
import { checkId, checkInteger, signalOf } from "../arguments.js";
import { checkEndpoint } from "../channel-options.js";
import { ClosedError, EtcdError } from "../errors.js";
import { HistoryMonitor } from "../history-monitor.js";
import { revisionOf, Rpc } from "../rpc.js";

const { VALIDATE, ENABLE, CANCEL } = proto.DowngradeAction;
const downgradeActions = { validate: VALIDATE, enable: ENABLE, cancel: CANCEL };

export class MaintenanceCalls implements Maintenance {
  readonly #rpc: Rpc;
  readonly #settings: ChannelOptions;

  constructor(rpc: Rpc, settings: ChannelOptions) {
    this.#rpc = rpc;
    this.#settings = settings;
  }

  async status(endpoint: string, options: CallOptions = {}): Promise<MemberStatus> {
    const response = await this.#at(endpoint, options, (rpc) =>
      rpc.call(proto.maintenanceRpc.Status, {}, options, "local"),
    );
    const { header, leader, isLearner, version, raftTerm, raftIndex, raftAppliedIndex, errors } = response;
    return {
      clusterId: header?.clusterId ?? 0n,
      memberId: header?.memberId ?? 0n,
      leaderId: leader === 0n ? undefined : leader,
      isLearner,
      version,
      revision: revisionOf(response),
      raftTerm,
      raftIndex,
      raftAppliedIndex,
      dbBytes: response.dbSize,
      dbBytesInUse: response.dbSizeInUse,
      dbBytesQuota: response.dbSizeQuota === 0 ? undefined : response.dbSizeQuota,
      errors,
    };
  }

  async compact(
    revision: number,
    options: CallOptions & { readonly physical?: boolean | undefined } = {},
  ): Promise<void> {
    const request = { revision: checkInteger("revision", revision ?? 0, 1), physical: options.physical };
    const timeoutMs = options.timeoutMs ?? (options.physical === true ? Infinity : undefined);
    await this.#rpc.call(proto.kvRpc.Compact, request, { signal: signalOf(options), timeoutMs });
  }

  async defragment(endpoint: string, options: CallOptions = {}): Promise<void> {
    const patient = { signal: signalOf(options), timeoutMs: options.timeoutMs ?? Infinity };
    await this.#at(endpoint, options, (rpc) => rpc.call(proto.maintenanceRpc.Defragment, {}, patient, "localWrite"));
  }

  async hash(
    endpoint: string,
    options: CallOptions & { readonly revision?: number | undefined } = {},
  ): Promise<HistoryHash> {
    const request = { revision: checkInteger("revision", options.revision, 1) };
    const response = await this.#at(endpoint, options, (rpc) =>
      rpc.call(proto.maintenanceRpc.HashKV, request, options, "local"),
    );
    const revision = response.hashRevision || (options.revision ?? revisionOf(response));
    return { hash: response.hash, revision, compactRevision: Math.max(0, response.compactRevision) };
  }

  async alarms(options?: CallOptions): Promise<Alarm[]> {
    const { alarms } = await this.#rpc.call(
      proto.maintenanceRpc.Alarm,
      { action: proto.AlarmAction.GET },
      options,
      "repeatable",
    );
    return alarms.map((each) => ({
      memberId: each.memberID,
      type: each.alarm === proto.AlarmType.NOSPACE ? "NOSPACE" : "CORRUPT",
    }));
  }

  async disarm({ memberId, type }: Alarm, options?: CallOptions): Promise<void> {
    if (type !== "NOSPACE" && type !== "CORRUPT") throw new TypeError(`unknown alarm type ${JSON.stringify(type)}`);
    const memberID = checkId("the member ID", memberId);
    await this.#rpc.call(
      proto.maintenanceRpc.Alarm,
      { action: proto.AlarmAction.DEACTIVATE, memberID, alarm: proto.AlarmType[type] },
      options,
    );
  }

  async moveLeader(endpoint: string, to: bigint, options: CallOptions = {}): Promise<void> {
    const request = { targetID: checkId("the member ID", to) };
    await this.#at(endpoint, options, (rpc) => rpc.call(proto.maintenanceRpc.MoveLeader, request, options));
  }

  async downgrade(action: "validate" | "enable" | "cancel", version: string, options?: CallOptions): Promise<void> {
    if (!Object.hasOwn(downgradeActions, action)) throw new TypeError(`unknown action ${JSON.stringify(action)}`);
    await this.#rpc.call(proto.maintenanceRpc.Downgrade, { action: downgradeActions[action], version }, options);
  }

  async *snapshot(options?: Abortable & { readonly failIfStale?: boolean | undefined }): AsyncGenerator<Uint8Array> {
    const signal = signalOf(options);
    const digest = new SnapshotDigest((await import("node:crypto")).createHash);
    for await (const message of this.#stream(
      proto.maintenanceRpc.Snapshot.path,
      proto.snapshotFreshnessRequest,
      signal,
    )) {
      const { blob } = proto.decodeSnapshotResponse(message);
      if (proto.readSnapshotFreshness(message) === proto.SnapshotFreshness.MaybeStale) {
        if (options?.failIfStale !== false) throw new EtcdError("Unavailable", proto.staleSnapshotText);
        process.emitWarning(proto.staleSnapshotText);
      }
      digest.update(blob);
      yield blob;
    }
    if (!digest.matches()) throw new EtcdError("DataLoss", "the snapshot does not match its SHA-256 digest");
  }

  /** Yields the responses of a server-streaming method. */
  async *#stream(path: string, request: Uint8Array, signal: AbortSignal | undefined): AsyncGenerator<Uint8Array> {
    const { channel } = this.#rpc;
    let detach: (() => void) | undefined;
    try {
      await channel.connect({ deadline: this.#rpc.deadline({}), signal });
      const stream = await channel.open(path, { signal });
      detach = onAbort(signal, () => stream.cancel());
      stream.send(request);
      stream.end();
      yield* stream.messages();
    } catch (error) {
      throw this.#rpc.publicError(error, signal);
    } finally {
      detach?.();
    }
  }

  /** Runs `use` with a connection to one member. It has the client's token, which is valid on every member. */
  async #at<R>(endpoint: string, options: CallOptions, use: (rpc: Rpc) => Promise<R>): Promise<R> {
    const { closed, token } = this.#rpc.channel;
    if (closed.aborted) throw new ClosedError("client");
    const channel = new Channel({
      ...this.#settings,
      token,
      endpoints: [checkEndpoint(endpoint, this.#settings.hasTls)],
    });
    const rpc = new Rpc(channel, new HistoryMonitor(() => {}), this.#rpc.timeoutMs);
    const detach = onAbort(closed, () => channel.close());
    try {
      await channel.connect({ deadline: rpc.deadline(options), signal: signalOf(options) });
      return await use(rpc);
    } catch (error) {
      throw rpc.publicError(error, options.signal);
    } finally {
      detach();
      channel.close();
    }
  }
}
