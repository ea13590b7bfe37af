/**
 * What is set for tenants beyond what etcd knows: quotas by prefix, rates, roles that include others, and a role for
 * callers without credentials. As the log's entries make it, and so alike on all members; kept as one entry of the bucket
 * `cluster`, of which etcd reads only what it knows.
 *
 * A member of etcd would not follow these settings, and so come to other keys than the others. So the first one needs the
 * word of all members that they know them, and as long as there are any, others are kept out (`TenantSettings` in
 * server/). What an etcd has made of a copy of such data has other members by now: there the settings are void.
 * Thread: apply.
 */
import type { AuthStore, RoleExtensions } from "../../state/auth/index.js";
import { copyOf, type Logger } from "../../platform/base/index.js";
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

/** Members of the cluster, by ID. */
type Members = ReadonlyMap<bigint, unknown>;

/** The entry that changes something, and who belongs to the cluster then. */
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
  /** By `nameOf`, in order of it. */
  #settings: ReadonlyMap<string, TenantSetting> = new Map();
  #changedIndex = 0;

  private constructor({ backend, store, auth }: TenantStoreOptions) {
    this.#backend = backend;
    this.#auth = auth;
    this.#store = store;
    this.quotas = new PrefixQuotas(store);
  }

  /** Loads what the backend holds. */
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

  /** Becomes what `other` is, as a snapshot has it; the stores of keys and of roles have become its stores. */
  adopt(other: TenantStore): void {
    this.#settings = other.#settings;
    this.#changedIndex = other.#changedIndex;
    this.quotas.all = other.quotas.all;
  }

  /** For main; quotas in order of their prefixes. */
  get state(): TenantState {
    return { settings: [...this.#settings.values()], changedIndex: this.#changedIndex };
  }

  /** Applies the TenantChangeRequest `bytes[start, end)`; why it is refused, or null. */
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

  /** What was set for a role goes with it. False: that was nothing. */
  roleDeleted(role: string, { index, members }: ChangeContext): boolean {
    const remaining = [...this.#settings].filter(([, setting]) => !rolesOf(setting).includes(role));
    if (remaining.length === this.#settings.size) return false;
    this.#setSettings(new Map(remaining));
    this.#changedIndex = index;
    this.#save(members);
    return true;
  }

  /** The cluster has a member more or less; a new one is kept out unless it knows the settings. */
  membersChanged(members: Members): void {
    if (this.#changedIndex > 0) this.#save(members);
  }

  #setSettings(settings: ReadonlyMap<string, TenantSetting>): void {
    const counted: CountedPrefix[] = [];
    const before = new Map(this.quotas.all.map((each) => [latin1(each.quota.prefix), each]));
    for (const { quota } of settings.values()) {
      if (quota === undefined) continue;
      const known = before.get(latin1(quota.prefix));
      if (known?.quota === quota) counted.push(known);
      else counted.push(new CountedPrefix(quota, known ?? this.#store.usageOf(quota.prefix)));
    }
    this.quotas.all = counted;
    this.#auth.extensions = extensionsOf([...settings.values()]);
    this.#settings = new Map([...settings].toSorted(([a], [b]) => (a < b ? -1 : 1)));
  }

  #save(members: Members): void {
    const stored = encodeTenantSettings({ ...this.state, members: [...members.keys()] });
    this.#backend.put(Bucket.Cluster, tenantsKey, stored);
  }
}

const latin1 = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

/** What a setting is about: there is one for each name. null: about nothing. */
function nameOf({ quota, rate, inclusion, anonymous }: TenantSetting): string | null {
  if (quota !== undefined) return `quota of ${latin1(quota.prefix)}`;
  if (rate !== undefined)
    return rate.user === "" ? `rate of prefix ${latin1(rate.prefix)}` : `rate of user ${rate.user}`;
  if (inclusion !== undefined) return `role ${JSON.stringify([inclusion.role, inclusion.included])}`;
  return anonymous === undefined ? null : "role of callers without credentials";
}

function isValid({ quota, rate }: TenantSetting): boolean {
  const { prefix } = quota ?? rate ?? { prefix: [] };
  if (prefix.length > prefixBytesMax) return false;
  if (quota !== undefined) return quota.keys >= 0 && quota.bytes >= 0;
  return rate === undefined || (rate.perSecond > 0 && rate.perSecond < perSecondMax);
}

/** Those that the setting names. */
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
