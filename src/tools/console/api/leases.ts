/** The calls that read leases. */
import type { Lease, ResponseOf } from "../protocol.js";
import type { Context } from "./connection.js";
import type { Fields } from "./fields.js";
import { leaseText } from "./values.js";

const pageSize = 25;
/** Maximum number of keys of a lease in the list, and on its own page. */
const keysListedMax = 2;
const keysMax = 1000;

async function describe({ etcd, read }: Context, id: bigint, limit: number): Promise<Lease | null> {
  const info = await etcd.leases.get(id, { signal: read.signal });
  if (info === undefined) return null;
  const { ttl, grantedTtl, keys } = info;
  return { id: leaseText(id), ttl, grantedTtl, keyCount: keys.length, keys: keys.toSorted().slice(0, limit) };
}

export async function leases(context: Context, fields: Fields): Promise<ResponseOf<"leases">> {
  const offset = fields.integer("offset", 0);
  const ids = BigInt64Array.from(await context.etcd.leases.list({ signal: context.read.signal })).sort();
  const page = Array.from(ids.subarray(offset, offset + pageSize), (id) => describe(context, id, keysListedMax));
  return { total: ids.length, pageSize, leases: (await Promise.all(page)).filter((each) => each !== null) };
}

export function lease(context: Context, fields: Fields): Promise<Lease | null> {
  return describe(context, fields.leaseId("id"), keysMax);
}
