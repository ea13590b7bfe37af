/**
 * Stores the tenant settings, an etcd-ts extension: per-prefix quotas, rate limits, role inclusions, and a role for
 * callers without credentials. The settings change only through Raft entries, so they are identical on all members.
 * They are stored under one key of the `cluster` bucket, where etcd ignores keys that it does not know.
 *
 * An etcd member would not enforce these settings, and its keys would diverge from those of its peers. The first
 * setting therefore requires every member to confirm support, and members without support are kept out while any
 * setting exists (see `TenantSettings` in server/). The member IDs are stored with the settings. If they no longer
 * match, etcd has run on a copy of the data, and the settings are ignored.
 *
 * Thread: apply.
 */
import type { AuthStore, RoleExtensions } from "../../state/auth/index.js";
import { copyOf, latin1Of, type Logger } from "../../platform/base/index.js";
import {
  ErrMembersChanged,
  ErrRoleNotFound,
  ErrTenantSettingInvalid,
  ErrTenantSettingNotFound,
  ErrTooManyTenantSettings,
  type EtcdErrorClass,
} from "../../proto/errors/index.js";
import {
  decodeTenantChangeRequest,
  decodeTenantSettings,
  encodeTenantSettings,
  type TenantSetting,
} from "../../proto/index.js";
import { Bucket, tenantsKey, type Backend } from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { TenantState } from "../messages/control.js";
import { CountedPrefix, PrefixQuotas } from "./prefix-quotas.js";

const settingsMax = 4096;
const prefixBytesMax = 1024;
const perSecondMax = 1_000_000_000;

/** The members of the cluster, by ID. */
type Members = ReadonlyMap<bigint, unknown>;

/** The index of the Raft entry that changes the tenant settings, and the cluster's membership at that entry. */
interface ChangeContext {
  readonly index: number;
  readonly members: Members;
}

interface TenantStoreOptions {
  readonly backend: Backend;
  readonly store: MvccStore;
  readonly auth: AuthStore;
  readonly logger: Logger;
}

export class TenantStore {
  readonly quotas: PrefixQuotas;
  readonly #backend: Backend;
  readonly #store: MvccStore;
  readonly #auth: AuthStore;
  /** All settings, keyed and sorted by `nameOf`. */
  #settings: ReadonlyMap<string, TenantSetting> = new Map();
  #changedIndex = 0;

  private constructor({ backend, store, auth }: TenantStoreOptions) {
    this.#backend = backend;
    this.#auth = auth;
    this.#store = store;
    this.quotas = new PrefixQuotas(store);
  }

  /** Loads the settings from the backend. */
  static open(options: TenantStoreOptions): TenantStore {
    const tenants = new TenantStore(options);
    const { backend, logger } = options;
    const stored = backend.get(Bucket.Cluster, tenantsKey);
    if (stored === undefined) return tenants;
    const { settings, members, changedIndex } = decodeTenantSettings(copyOf(stored));
    const present = backend.entries(Bucket.Members).map(({ key }) => BigInt(`0x${Buffer.from(key).toString()}`));
    if (present.length !== members.length || !present.every((id) => members.includes(id))) {
      logger.warn("ignored tenant settings because etcd members did not enforce them", { settings: settings.length });
      return tenants;
    }
    tenants.#changedIndex = changedIndex;
    tenants.#setSettings(new Map(settings.map((setting) => [nameOf(setting)!, setting])));
    return tenants;
  }

  /**
   * Takes over the state of `other`, which was loaded from a snapshot. The MVCC and auth stores must already have
   * adopted that snapshot's state.
   */
  adopt(other: TenantStore): void {
    this.#settings = other.#settings;
    this.#changedIndex = other.#changedIndex;
    this.quotas.all = other.quotas.all;
  }

  /**
   * The tenant settings and the Raft index of their last change, as sent to the main thread. Quotas are sorted by
   * prefix.
   */
  get state(): TenantState {
    return { settings: [...this.#settings.values()], changedIndex: this.#changedIndex };
  }

  /** Applies the TenantChangeRequest in `bytes[start, end)`. Returns the error if it is rejected, or null. */
  change(bytes: Uint8Array, start: number, end: number, { index, members }: ChangeContext): EtcdErrorClass | null {
    const { setting, remove, members: knowing } = decodeTenantChangeRequest(copyOf(bytes, start, end));
    const name = setting === undefined ? null : nameOf(setting);
    if (name === null || (!remove && !isValid(setting!))) return ErrTenantSettingInvalid;
    if (!remove && !rolesOf(setting!).every((role) => this.#auth.permissionsOf(role) !== undefined))
      return ErrRoleNotFound;
    if (this.#settings.size === 0 && ![...members.keys()].every((id) => knowing.includes(id))) return ErrMembersChanged;
    const settings = new Map(this.#settings);
    if (!settings.delete(name) && remove) return ErrTenantSettingNotFound;
    if (!remove) settings.set(name, setting!);
    if (settings.size > settingsMax) return ErrTooManyTenantSettings;
    this.#setSettings(settings);
    this.#changedIndex = index;
    this.#save(members);
    if (rolesOf(setting!).length > 0) this.#auth.rightsChanged();
    return null;
  }

  /** Removes the settings that refer to a deleted role. Returns false if there were none. */
  roleDeleted(role: string, { index, members }: ChangeContext): boolean {
    const remaining = [...this.#settings].filter(([, setting]) => !rolesOf(setting).includes(role));
    if (remaining.length === this.#settings.size) return false;
    this.#setSettings(new Map(remaining));
    this.#changedIndex = index;
    this.#save(members);
    return true;
  }

  /**
   * Called when a member is added or removed, to update the stored member IDs. A new member can only join if it
   * supports the settings.
   */
  membersChanged(members: Members): void {
    if (this.#changedIndex > 0) this.#save(members);
  }

  #setSettings(settings: ReadonlyMap<string, TenantSetting>): void {
    const counted: CountedPrefix[] = [];
    const before = new Map(this.quotas.all.map((each) => [latin1Of(each.quota.prefix), each]));
    for (const { quota } of settings.values()) {
      if (quota === undefined) continue;
      const known = before.get(latin1Of(quota.prefix));
      if (known?.quota === quota) counted.push(known);
      else counted.push(new CountedPrefix(quota, known ?? this.#store.usageOf(quota.prefix)));
    }
    this.quotas.all = counted;
    this.#auth.extensions = extensionsOf([...settings.values()]);
    this.#settings = new Map([...settings].toSorted(([a], [b]) => (a < b ? -1 : 1)));
  }

  #save(members: Members): void {
    // The map's order depends on when this member last loaded it.
    const ids = [...members.keys()].sort((a, b) => (a < b ? -1 : 1));
    const stored = encodeTenantSettings({ ...this.state, members: ids });
    this.#backend.put(Bucket.Cluster, tenantsKey, stored);
  }
}

/**
 * Returns the name that identifies a setting; there is at most one setting per name. Returns null for an empty setting.
 */
function nameOf({ quota, rate, inclusion, anonymous }: TenantSetting): string | null {
  if (quota !== undefined) return `quota of ${latin1Of(quota.prefix)}`;
  if (rate !== undefined)
    return rate.user === "" ? `rate of prefix ${latin1Of(rate.prefix)}` : `rate of user ${rate.user}`;
  if (inclusion !== undefined) return `role ${JSON.stringify([inclusion.role, inclusion.included])}`;
  return anonymous === undefined ? null : "role of callers without credentials";
}

function isValid({ quota, rate }: TenantSetting): boolean {
  const { prefix } = quota ?? rate ?? { prefix: [] };
  if (prefix.length > prefixBytesMax) return false;
  if (quota !== undefined) return quota.keys >= 0 && quota.bytes >= 0;
  return rate === undefined || (rate.perSecond > 0 && rate.perSecond < perSecondMax);
}

/** Returns the roles that a setting refers to. */
function rolesOf({ inclusion, anonymous }: TenantSetting): string[] {
  if (inclusion !== undefined) return [inclusion.role, inclusion.included];
  return anonymous === undefined ? [] : [anonymous.role];
}

function extensionsOf(settings: readonly TenantSetting[]): RoleExtensions {
  const included = new Map<string, string[]>();
  for (const { inclusion } of settings) {
    if (inclusion === undefined) continue;
    included.set(inclusion.role, [...(included.get(inclusion.role) ?? []), inclusion.included]);
  }
  return { included, anonymous: settings.flatMap(({ anonymous }) => anonymous?.role ?? []) };
}
