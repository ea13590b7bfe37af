/** The Tenants service, an etcd-ts extension. */
import * as proto from "../../../proto/index.js";
import type { Tenants, TenantSetting } from "../api/admin.js";
import type { CallOptions } from "../api/common.js";
import { checkInteger, checkNames, checkString } from "../arguments.js";
import { wholeKeyspace } from "../follow.js";
import { keyToString } from "../keys.js";
import type { Rpc } from "../rpc.js";

function toMessage(setting: TenantSetting): proto.TenantSettingInit {
  switch (setting.type) {
    case "quota": {
      checkNames("quota", setting, ["type", "prefix", "keys", "bytes", "used"]);
      const [keys, bytes] = [checkInteger("keys", setting.keys, 0), checkInteger("bytes", setting.bytes, 0)];
      return { quota: { prefix: wholeKeyspace.key(setting.prefix), keys, bytes } };
    }
    case "prefixRate":
      checkNames("rate", setting, ["type", "prefix", "perSecond"]);
      return {
        rate: { prefix: wholeKeyspace.key(setting.prefix), perSecond: checkInteger("perSecond", setting.perSecond, 0) },
      };
    case "userRate":
      checkNames("rate", setting, ["type", "user", "perSecond"]);
      return {
        rate: { user: checkString("user", setting.user), perSecond: checkInteger("perSecond", setting.perSecond, 0) },
      };
    case "roleInclusion":
      return { inclusion: setting };
    case "anonymousRole":
      return { anonymous: setting };
    default:
      throw new TypeError(`unknown type of tenant setting in ${JSON.stringify(setting)}`);
  }
}

/** `usage` has one element for each quota, and is consumed. A setting of an unknown type has no result. */
function fromMessage(
  { quota, rate, inclusion, anonymous }: proto.TenantSetting,
  usage: proto.PrefixUsage[],
): TenantSetting[] {
  if (quota !== undefined)
    return [{ type: "quota", ...quota, prefix: keyToString(quota.prefix), used: usage.shift()! }];
  if (rate?.user === "") return [{ type: "prefixRate", prefix: keyToString(rate.prefix), perSecond: rate.perSecond }];
  if (rate !== undefined) return [{ type: "userRate", user: rate.user, perSecond: rate.perSecond }];
  if (inclusion !== undefined) return [{ type: "roleInclusion", ...inclusion }];
  return anonymous === undefined ? [] : [{ type: "anonymousRole", ...anonymous }];
}

export class TenantCalls implements Tenants {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  async list(options?: CallOptions): Promise<TenantSetting[]> {
    const { settings, usage } = await this.#rpc.call(proto.tenantsRpc.List, {}, options);
    return settings.flatMap((setting) => fromMessage(setting, usage));
  }

  async set(setting: TenantSetting, options?: CallOptions): Promise<void> {
    await this.#rpc.call(proto.tenantsRpc.Change, { setting: toMessage(setting) }, options);
  }

  async remove(setting: TenantSetting, options?: CallOptions): Promise<void> {
    await this.#rpc.call(proto.tenantsRpc.Change, { setting: toMessage(setting), remove: true }, options);
  }
}
