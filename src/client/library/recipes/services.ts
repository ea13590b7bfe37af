/** Service registration in the format of clientv3's naming/endpoints package: "service/addr" holds a JSON object. */
import { LinkedAbortController } from "../../core/index.js";
import type { Abortable, Closable, Codec } from "../api/common.js";
import type { ServiceEndpoint } from "../api/coordination.js";
import { checkNames, checkString } from "../arguments.js";
import { json } from "../codecs.js";
import type { Context } from "../context.js";
import { persistently } from "../persistently.js";
import { kv } from "../rpc.js";
import type { Scope } from "../scope.js";
import { compare, deleteOp } from "../txn-parts.js";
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
  options: Abortable = {},
): Promise<Closable> {
  checkNames("endpoint", endpoint, ["addr", "metadata"]);
  checkNames("register", options, ["signal"]);
  const put = instances.putRequest(checkString("addr", endpoint.addr), endpoint, { lease: lease.id });
  const close = async (): Promise<void> => {
    const { signal } = lease;
    // A restarted instance may have registered the same address since.
    const isOwn = compare(put.key!, { case: "lease", value: lease.id });
    const request = { compare: [isOwn], success: [deleteOp({ key: put.key! })] };
    try {
      await persistently(signal, () => rpc.call(kv.txn, request, "repeatable", { signal }));
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  };
  // Repeating the put is harmless. After a failure the caller has no handle, so the key is removed here.
  const interrupted = new LinkedAbortController(options.signal, lease.signal);
  try {
    await persistently(interrupted.signal, () => rpc.call(kv.put, put, "repeatable", { signal: interrupted.signal }));
  } catch (error) {
    close().catch(() => {});
    throw error;
  } finally {
    interrupted.detach();
  }
  return { close, [Symbol.asyncDispose]: close };
}
