/**
 * What is set for tenants, as main knows it. A member of etcd knows nothing of it, and would come to other keys than the
 * others: so the first setting needs the word of all members that they know it, and while there are any, or entries of
 * that time in the log, the network deals with no member that does not.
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
  readonly raft: { readonly node: { readonly firstIndex: number }; cutUpTo(index: number): void };
  readonly requests: Pick<Requests, "propose" | "flush">;
  readonly replies: ErrorSink;
}

export class TenantSettings {
  readonly #options: TenantSettingsOptions;
  readonly #listeners: ((all: readonly TenantSetting[]) => void)[] = [];
  #all: readonly TenantSetting[] = [];
  /** There are none, and were some up to this entry; 0: the log has no entries of that time. */
  #endedIndex = 0;

  constructor(options: TenantSettingsOptions, state: TenantState) {
    this.#options = options;
    this.state = state;
  }

  /** As it has been applied. */
  set state({ settings, changedIndex }: TenantState) {
    this.#all = settings;
    this.#endedIndex = settings.length === 0 ? changedIndex : 0;
    this.#options.network.requireTenants(settings.length > 0 || this.#endedIndex > 0);
    if (this.#endedIndex > 0) this.#options.raft.cutUpTo(this.#endedIndex);
    this.tick();
    for (const listener of this.#listeners) listener(settings);
  }

  /** Lets members of etcd in as soon as the log begins behind the last setting. */
  tick(): void {
    if (this.#endedIndex === 0 || this.#options.raft.node.firstIndex <= this.#endedIndex) return;
    this.#endedIndex = 0;
    this.#options.network.requireTenants(false);
  }

  /** Callers without credentials have a role. */
  get hasAnonymousRole(): boolean {
    return this.#all.some(({ anonymous }) => anonymous !== undefined);
  }

  /** `listener` hears of those of now, and of each change. */
  subscribe(listener: (all: readonly TenantSetting[]) => void): void {
    this.#listeners.push(listener);
    listener(this.#all);
  }

  /** Makes the change of a TenantChangeRequest, whose bytes are read at once; `callId` gets the outcome. */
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

  /** null: all members know tenants' settings. */
  #checkPeerSupport(done: (unsupported: Member | null) => void): void {
    const { network, view } = this.#options;
    const { others } = view;
    let unsupported: Member | null = null;
    let missing = others.length;
    if (missing === 0) return done(null);
    for (const member of others) {
      network.sendRequest(member, { topic: "version" }, (response) => {
        const knows = response !== null && "value" in response && response.value.knowsTenants;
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
