/** Lists key counts and sizes by prefix, through an etcd-ts extension RPC. */
import { usageRpc } from "../../proto/index.js";
import type { PrefixUsage, UsageOptions } from "./api/keyspace.js";
import { checkString } from "./arguments.js";
import { keyToBytes } from "./keys.js";
import type { Rpc } from "./rpc.js";
import type { Scope } from "./scope.js";

export async function* listUsage(rpc: Rpc, scope: Scope<unknown>, options: UsageOptions): AsyncGenerator<PrefixUsage> {
  const prefix = scope.key(options.prefix ?? "");
  const separator = keyToBytes(checkString("the separator", options.separator ?? "/"));
  // The last child of a response may continue in the next one.
  let last: PrefixUsage | undefined;
  let start: Uint8Array | undefined;
  do {
    const { children, next } = await rpc.call(usageRpc.List, { prefix, separator, start }, options);
    for (const { name: key, isGroup, usage } of children) {
      const name = scope.keyOf({ key });
      const earlier = last?.name === name && last.isGroup === isGroup ? last : undefined;
      if (last !== undefined && earlier === undefined) yield last;
      last = {
        name,
        isGroup,
        keys: (earlier?.keys ?? 0) + (usage?.keys ?? 0),
        bytes: (earlier?.bytes ?? 0) + (usage?.bytes ?? 0),
      };
    }
    start = next;
  } while (start.length > 0);
  if (last !== undefined) yield last;
}
