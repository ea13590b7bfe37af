/** Service registration in the format of clientv3's naming/endpoints package: "service/addr" holds a JSON object. */
import type { CallOptions, Closable, Codec } from "../api/common.js";
import type { ServiceEndpoint } from "../api/coordination.js";
import { checkNames, checkString } from "../arguments.js";
import { json } from "../codecs.js";
import type { Context } from "../context.js";
import { persistently } from "../persistently.js";
import { kv, revisionOf } from "../rpc.js";
import type { Scope } from "../scope.js";
import { deleteOp, modifiedAt } from "../txn-parts.js";
import type { SessionLease } from "./session-lease.js";

const stored = json<{ readonly Op?: unknown; readonly Addr?: unknown; readonly Metadata?: unknown } | null>();
const addOperation = 0;

/** Decodes anything but a registration as undefined, because one bad key must not hide the other instances. */
export const endpointCodec: Codec<ServiceEndpoint | undefined> = {
  encode: (endpoint) => stored.encode({ Op: addOperation, Addr: endpoint?.addr, Metadata: endpoint?.metadata ?? null }),
  decode(bytes) {
    try {
      const { Addr: addr, Metadata: metadata = null } = stored.decode(bytes) ?? {};
      if (typeof addr !== "string") return undefined;
      return metadata === null ? { addr } : { addr, metadata };
    } catch {
      return undefined;
    }
  },
};

export async function register(
  { rpc }: Context,
  lease: SessionLease,
  instances: Scope<ServiceEndpoint | undefined>,
  endpoint: ServiceEndpoint,
  options?: CallOptions,
): Promise<Closable> {
  checkNames("endpoint", endpoint, ["addr", "metadata"]);
  lease.signal.throwIfAborted();
  const put = instances.putRequest(checkString("addr", endpoint.addr), endpoint, { lease: lease.id });
  const revision = revisionOf(await rpc.call(kv.put, put, "write", options));
  const close = async (): Promise<void> => {
    const { signal } = lease;
    // A restarted instance may have registered the same address since.
    const request = { compare: [modifiedAt(put.key!, revision)], success: [deleteOp({ key: put.key! })] };
    try {
      await persistently(signal, () => rpc.call(kv.txn, request, "repeatable", { signal }));
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  };
  return { close, [Symbol.asyncDispose]: close };
}
