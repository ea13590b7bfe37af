/**
 * Keeps the state of the cluster for the overview. It contacts the cluster only when a page asks, and concurrent pages
 * share the result. Most updates repeat only doctor's cheap requests, on connections that stay open.
 */
import {
  collectState,
  diagnose,
  loadGapsOf,
  loadReportsOf,
  loadTables,
  StateRefresher,
  timingOf,
  type CheckResult,
  type ClusterState,
} from "../../doctor/index.js";
import type { Clients, Overview, Sample } from "../protocol.js";
import type { ClusterOptions } from "./connection.js";
import { overviewOf } from "./overview.js";
import { sampleOf } from "./sample.js";

/** Minimum time between two updates, between two probes of the ports, and between two scans of the prefixes. */
const refreshMs = 1000;
const collectMs = 60_000;
const prefixesMs = 300_000;
/** The time for which matching hashes count as a passed check. */
const hashesMs = 300_000;
/** The time that the charts cover. */
const samplesMs = 300_000;

export class Monitor {
  readonly #options: ClusterOptions;
  readonly #refresher: StateRefresher;
  #state: ClusterState | undefined;
  /** The state at the last comparison of hashes. */
  #hashed: ClusterState | undefined;
  #samples: readonly Sample[] = [];
  #update: Promise<ClusterState> | undefined;
  #collectedMs = 0;
  #prefixesMs = 0;

  constructor(options: ClusterOptions) {
    this.#options = options;
    this.#refresher = new StateRefresher(options.client, options.timeoutMs);
  }

  get isQuorumLost(): boolean {
    return this.#state?.hasQuorum.value === false;
  }

  async overview(isThorough: boolean): Promise<Overview> {
    if (isThorough) this.#hashed = this.#record(await this.#collect(true));
    const state = await this.#current();
    const consistency = this.#consistency();
    const checks = diagnose(state, this.#options).map((check) =>
      check.name === consistency?.name && check.status !== "findings" ? consistency : check,
    );
    return overviewOf(state, checks, this.#samples, timingOf(state, this.#options).limits.heartbeatMs);
  }

  async clients(): Promise<Clients> {
    const { members } = await this.#current();
    const reports = loadReportsOf(members);
    const distinct = new Map(
      reports.flatMap(({ certificates }) => certificates).map((each) => [JSON.stringify(each), each]),
    );
    const certificates = [...distinct.values()].sort((a, b) => a.expiresMs - b.expiresMs);
    return { tables: loadTables(reports), certificates, gaps: loadGapsOf(members) };
  }

  /** Makes the next update size the prefixes again. */
  forgetSizes(): void {
    this.#collectedMs = 0;
    this.#prefixesMs = 0;
  }

  close(): void {
    this.#refresher.close();
  }

  /** Returns the result of the last comparison of hashes. A finding stays until the next one, but a pass expires. */
  #consistency(): CheckResult | undefined {
    if (this.#hashed === undefined) return undefined;
    const result = diagnose(this.#hashed, this.#options).find(({ name }) => name === "consistency");
    return result?.status === "findings" || Date.now() - this.#hashed.nowMs < hashesMs ? result : undefined;
  }

  async #current(): Promise<ClusterState> {
    if (this.#state !== undefined && Date.now() - this.#state.nowMs < refreshMs) return this.#state;
    this.#update ??= this.#read()
      .then((state) => this.#record(state))
      .finally(() => (this.#update = undefined));
    return this.#update;
  }

  async #read(): Promise<ClusterState> {
    const isRecent = Date.now() - this.#collectedMs < collectMs;
    const refreshed = this.#state !== undefined && isRecent ? await this.#refresher.refresh(this.#state) : null;
    return refreshed ?? this.#collect(false);
  }

  async #collect(isThorough: boolean): Promise<ClusterState> {
    const { client, timeoutMs } = this.#options;
    const earlier = this.#state?.usage?.value && Date.now() - this.#prefixesMs < prefixesMs ? this.#state.usage : null;
    const prefixes = isThorough || earlier === null;
    const state = await collectState({ client, timeoutMs, hashes: isThorough, prefixes });
    this.#collectedMs = state.nowMs;
    if (prefixes) this.#prefixesMs = state.nowMs;
    return prefixes || state.usage === null ? state : { ...state, usage: earlier };
  }

  #record(state: ClusterState): ClusterState {
    const recent = this.#samples.filter(({ timeMs }) => state.nowMs - timeMs < samplesMs);
    // After a pause, rates would be averages over the whole of it.
    this.#samples = [...recent, sampleOf(recent.length === 0 ? undefined : this.#state, state)];
    this.#state = state;
    return state;
  }
}
