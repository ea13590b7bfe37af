/** Service registration in the format of clientv3's naming/endpoints package: "service/addr" holds a JSON object. */
import { comparison, deleteOp, kvRpc } from "../../../proto/index.js";
import { LinkedAbortController } from "../../core/index.js";
import type { Abortable, Codec } from "../api/common.js";
import type { Registration, ServiceEndpoint } from "../api/coordination.js";
import { checkNames, checkString } from "../arguments.js";
import { json } from "../codecs.js";
import type { Context } from "../context.js";
import { ClosedError, SessionLostError } from "../errors.js";
import { untilDeleted } from "../follow.js";
import { persistently } from "../persistently.js";
import { revisionOf } from "../rpc.js";
import type { Scope } from "../scope.js";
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
  context: Context,
  lease: SessionLease,
  instances: Scope<ServiceEndpoint | undefined>,
  endpoint: ServiceEndpoint,
  options: Abortable = {},
): Promise<Registration> {
  checkNames("endpoint", endpoint, ["addr", "metadata"]);
  checkNames("register", options, ["signal"]);
  const put = instances.putRequest(checkString("addr", endpoint.addr), endpoint, { lease: lease.id });
  const key = put.key!;
  const ended = new LinkedAbortController(lease.signal);
  const close = (): Promise<void> => {
    ended.abort(new ClosedError("registration"));
    return context.awaitRelease(withdraw(context, lease, key));
  };
  // Repeating the put is harmless. After a failure the caller has no handle, so the key is removed here.
  const interrupted = new LinkedAbortController(options.signal, lease.signal);
  const { signal } = interrupted;
  try {
    const response = await persistently(signal, () => context.rpc.call(kvRpc.Put, put, { signal }, "repeatable"));
    untilDeleted(context, key, revisionOf(response), ended.signal).then(
      () => ended.abort(new SessionLostError("the registration was deleted")),
      (cause: unknown) => ended.abort(new SessionLostError("cannot watch the registration", { cause })),
    );
  } catch (error) {
    close().catch(() => {});
    throw error;
  } finally {
    interrupted.detach();
  }
  return { signal: ended.signal, close, [Symbol.asyncDispose]: close };
}

/** Deletes the key, unless a restarted instance has registered the same address since. */
async function withdraw({ rpc }: Context, { id, signal }: SessionLease, key: Uint8Array): Promise<void> {
  const request = { compare: [comparison(key, { case: "lease", value: id })], success: [deleteOp({ key })] };
  try {
    await persistently(signal, () => rpc.call(kvRpc.Txn, request, { signal }, "repeatable"));
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}
