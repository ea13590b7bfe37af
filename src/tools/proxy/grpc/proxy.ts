/** Maps each method of etcd's API to the proxy service that handles it. */
import type { Logger } from "../../../platform/base/index.js";
import { Watch, type EtcdClient } from "../../../client/index.js";
import {
  clusterRpc,
  decodeLeaseTimeToLiveResponse,
  decodeUsageRequest,
  decodeUsageResponse,
  encodeLeaseTimeToLiveResponse,
  encodeMemberListResponse,
  encodeUsageRequest,
  encodeUsageResponse,
  kvRpc,
  leaseRpc,
  methods,
  usageRpc,
  watchRpc,
} from "../../../proto/index.js";
import type { ClientCall } from "./client-call.js";
import type { ServedMethod } from "./frontend.js";
import { KvProxy } from "./kv.js";
import type { KvStore } from "./kv-store.js";
import { LeaseRenewals } from "./lease-renewals.js";
import { MergedWatches } from "./merged-watches.js";
import type { Namespace } from "./namespace.js";
import type { ProxyRegistry, Registration } from "./registration.js";
import { Upstream } from "./upstream.js";
import { WatchStream } from "./watch-stream.js";

interface ProxyParts {
  readonly client: EtcdClient;
  /** The layers between clients and the cluster, or null if there are none. */
  readonly store: KvStore | null;
  readonly namespace: Namespace | null;
  /** Determines what MemberList returns. If its address is empty, MemberList returns the cluster's members. */
  readonly registration: Registration;
  readonly registry: ProxyRegistry | null;
  readonly logger: Logger;
}

export function servedMethods({
  client,
  store,
  namespace,
  registration,
  registry,
  logger,
}: ProxyParts): ServedMethod[] {
  const upstream = new Upstream(client);
  const kv = new KvProxy(upstream, store);
  const watches = new MergedWatches((request, identity) => new Watch(client, request, identity), namespace);
  const renewals = new LeaseRenewals(client);

  const revoke = async (call: ClientCall): Promise<void> => {
    const responseBytes = await upstream.call(leaseRpc.LeaseRevoke.path, call.request, call);
    kv.clearCache();
    call.respond(responseBytes);
  };
  const timeToLive = async (call: ClientCall): Promise<void> => {
    const responseBytes = await upstream.call(leaseRpc.LeaseTimeToLive.path, call.request, call);
    if (namespace === null) return call.respond(responseBytes);
    const response = decodeLeaseTimeToLiveResponse(responseBytes);
    const keys = response.keys.filter((key) => namespace.has(key)).map((key) => namespace.removePrefix(key));
    call.respond(encodeLeaseTimeToLiveResponse({ ...response, keys }));
  };
  const usage = async (call: ClientCall): Promise<void> => {
    const path = usageRpc.List.path;
    if (namespace === null) return upstream.forward(path, call);
    const request = decodeUsageRequest(call.request);
    const [prefix, start] = [request.prefix, request.start].map((key) => namespace.addPrefix({ key }).key);
    const response = decodeUsageResponse(
      await upstream.call(path, encodeUsageRequest({ ...request, prefix, start }), call),
    );
    for (const child of [...response.children, ...response.largest]) child.name = namespace.removePrefix(child.name);
    call.respond(encodeUsageResponse({ ...response, next: namespace.removePrefix(response.next) }));
  };
  const memberList = (call: ClientCall): void => {
    const { address, hostname } = registration;
    if (address === "") return upstream.forward(clusterRpc.MemberList.path, call);
    const known = registry?.known ?? [];
    const listed = known.length > 0 ? known : [{ name: hostname, address }];
    const members = listed.map((one) => ({ name: one.name, clientURLs: [one.address] }));
    call.respond(encodeMemberListResponse({ members }));
  };
  const asyncHandler =
    (body: (call: ClientCall) => Promise<void>) =>
    (call: ClientCall): void =>
      void body(call).catch((error: unknown) => call.fail(error));

  const handlers: Readonly<Record<string, (call: ClientCall) => void>> = {
    [kvRpc.Range.path]: (call) => kv.range(call),
    [kvRpc.RangeStream.path]: (call) => kv.rangeStream(call),
    [kvRpc.Put.path]: (call) => kv.put(call),
    [kvRpc.DeleteRange.path]: (call) => kv.deleteRange(call),
    [kvRpc.Txn.path]: (call) => kv.txn(call),
    [kvRpc.Compact.path]: (call) => kv.compact(call),
    [watchRpc.Watch.path]: (call) => void new WatchStream(call, watches, logger),
    [leaseRpc.LeaseKeepAlive.path]: (call) => renewals.open(call),
    [leaseRpc.LeaseRevoke.path]: asyncHandler(revoke),
    [leaseRpc.LeaseTimeToLive.path]: asyncHandler(timeToLive),
    [clusterRpc.MemberList.path]: memberList,
    [usageRpc.List.path]: asyncHandler(usage),
  };
  return methods
    .filter(({ service }) => service !== "grpc.health.v1.Health")
    .map((method) => {
      const { path, serverStreams } = method;
      const forward = (call: ClientCall): void =>
        serverStreams ? void upstream.forwardStream(path, call) : upstream.forward(path, call);
      return { method, serve: handlers[path] ?? forward };
    });
}
