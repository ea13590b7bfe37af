/** Helpers for gRPC calls that must succeed, for tests whose subject is something else. */
import { GrpcClient } from "./grpc.js";
import { base64, decodeMessage, encodeMessage, rpcTypes, type JsonObject } from "./proto.js";
import { until } from "./until.js";

/** Calls an etcdserverpb method such as "KV/Put" and returns the response in plain form (see proto.ts). */
export const callOn = async (
  client: GrpcClient,
  path: string,
  request: JsonObject,
  headers: Readonly<Record<string, string>> = {},
): Promise<JsonObject> => {
  const [service = "", method = ""] = path.split("/");
  const types = rpcTypes(`etcdserverpb.${service}`, method);
  const reply = await client.unary(`/etcdserverpb.${path}`, encodeMessage(types.request, request), headers);
  // This is not an assertion, so that the message decides whether the test may be retried (see retries.ts).
  if (reply.status !== 0) throw new Error(`${path}: ${reply.message} (status ${reply.status})`);
  return decodeMessage(types.response, reply.messages[0]!).plain;
};

/** Like `callOn`, but on a new connection to `port`. */
export const callAt = async (
  port: number,
  path: string,
  request: JsonObject,
  headers?: Readonly<Record<string, string>>,
): Promise<JsonObject> => {
  const client = new GrpcClient(port);
  try {
    return await callOn(client, path, request, headers);
  } finally {
    client.close();
  }
};

/**
 * Puts a key with a new lease of `ttl` seconds and returns the lease ID. On a slow machine a short lease may expire
 * before the put, in which case both steps are retried.
 */
export const putWithLease = async (port: number, key: string, ttl: number): Promise<string> => {
  let id = "";
  const isPut = async (): Promise<boolean> => {
    id = String((await callAt(port, "Lease/LeaseGrant", { TTL: String(ttl) }))["ID"]);
    return callAt(port, "KV/Put", { key: base64(key), lease: id }).then(
      () => true,
      () => false,
    );
  };
  await until(isPut, `a key with a lease of ${ttl} s`);
  return id;
};
