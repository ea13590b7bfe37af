/**
 * The main thread's view of the tenant settings.
 *
 * An etcd member does not know these settings and would end up with different keys than its peers. So the first setting
 * requires every member to confirm that it supports them. While any setting exists, or the log still has entries from a
 * time when one did, the transport rejects members without that support.
 *
 * Thread: main.
 */
import type { TenantState } from "../../apply/index.js";
import { type EtcdError, tenantsUnsupportedError } from "../../proto/errors/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import {
  decodeTenantChangeRequest,
  encodeTenantChangeRequest,
  RequestField,
  type TenantSetting,
} from "../../proto/index.js";
import type { ErrorSink } from "../requests/replies.js";
import type { Requests } from "../requests/requests.js";
import type { ClusterView } from "./cluster-view.js";

interface TenantSettingsOptions {
  readonly view: Pick<ClusterView, "members" | "others">;
  readonly network: Pick<PeerNetwork, "sendRequest" | "requireTenants">;
  readonly raft: { readonly node: { readonly compactedIndex: number }; cutUpTo(index: number): void };
  readonly requests: Pick<Requests, "propose" | "flush">;
  readonly replies: ErrorSink;
}

export class TenantSettings {
  readonly #options: TenantSettingsOptions;
  readonly #listeners: ((all: readonly TenantSetting[]) => void)[] = [];
  #all: readonly TenantSetting[] = [];
  /** Index of the entry that removed the last setting, while the log still has entries up to it. Otherwise 0. */
  #endedIndex = 0;

  constructor(options: TenantSettingsOptions, state: TenantState) {
    this.#options = options;
    this.state = state;
  }

  /** Updates the settings to the applied state. */
  set state({ settings, changedIndex }: TenantState) {
    this.#all = settings;
    this.#endedIndex = settings.length === 0 ? changedIndex : 0;
    this.#options.network.requireTenants(settings.length > 0 || this.#endedIndex > 0);
    if (this.#endedIndex > 0) this.#options.raft.cutUpTo(this.#endedIndex);
    this.tick();
    for (const listener of this.#listeners) listener(settings);
  }

  /** Accepts etcd members again as soon as the log starts after the removal of the last setting. */
  tick(): void {
    if (this.#endedIndex === 0 || this.#options.raft.node.compactedIndex < this.#endedIndex) return;
    this.#endedIndex = 0;
    this.#options.network.requireTenants(false);
  }

  /** Whether a role is configured for callers without credentials. */
  get hasAnonymousRole(): boolean {
    return this.#all.some(({ anonymous }) => anonymous !== undefined);
  }

  /** Calls `listener` with the current settings now, and again after each change. */
  subscribe(listener: (all: readonly TenantSetting[]) => void): void {
    this.#listeners.push(listener);
    listener(this.#all);
  }

  /** Proposes a TenantChangeRequest. Its bytes are read before this returns. The outcome is sent to call `callId`. */
  change(callId: number, caller: number, bytes: Uint8Array, start: number, end: number): void {
    const { members } = this.#options.view;
    const { setting, remove } = decodeTenantChangeRequest(bytes, start, end);
    const request = encodeTenantChangeRequest({ setting, remove, members: [...members.keys()] });
    const propose = (): EtcdError | null =>
      this.#options.requests.propose(RequestField.TenantChange, request, 0, request.length, callId, caller);
    if (this.#all.length > 0) return this.#done(callId, propose());
    this.#checkPeerSupport((unsupported) =>
      this.#done(callId, unsupported === null ? propose() : unsupportedMemberError(unsupported)),
    );
  }

  /** Calls `done` with a peer that did not confirm support for tenant settings, or with null if all did. */
  #checkPeerSupport(done: (unsupported: Member | null) => void): void {
    const { network, view } = this.#options;
    const { others } = view;
    let unsupported: Member | null = null;
    let missing = others.length;
    if (missing === 0) return done(null);
    for (const member of others) {
      network.sendRequest(member, { topic: "version" }, (response) => {
        const knows = response !== null && "value" in response && response.value.runsEtcdTs;
        if (!knows) unsupported ??= member;
        if (--missing === 0) done(unsupported);
      });
    }
  }

  #done(callId: number, error: EtcdError | null): void {
    const { replies, requests } = this.#options;
    if (error !== null) replies.error(callId, error);
    requests.flush();
  }
}

function unsupportedMemberError({ id, name }: Member): EtcdError {
  return tenantsUnsupportedError(name === "" ? memberIdText(id) : `${name} (${memberIdText(id)})`);
}
