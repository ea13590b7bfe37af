/** The call that lists users, roles and tenant settings. */
import { EtcdError, type Permission } from "../../../client/library/index.js";
import type { Access, Grant, Section } from "../protocol.js";
import type { Context } from "./connection.js";
import { failureOf } from "./failure.js";

/** Maximum number of rows in a section. Each user and role costs a request. */
const rowsMax = 500;
const concurrency = 20;

async function sectionOf<Item, Row>(
  list: Promise<readonly Item[]>,
  describe: (item: Item) => Row | Promise<Row>,
): Promise<Section<Row>> {
  try {
    const items = await list;
    const rows: Row[] = [];
    for (let at = 0; at < Math.min(items.length, rowsMax); at += concurrency)
      rows.push(...(await Promise.all(items.slice(at, at + concurrency).map(async (item) => describe(item)))));
    return { rows, total: items.length };
  } catch (error) {
    return { failure: failureOf(error) };
  }
}

function grantOf({ access, key, prefix, start, end }: Permission): Grant {
  if (key !== undefined) return { access, keys: key };
  if (prefix !== undefined) return { access, keys: `${prefix}*` };
  return { access, keys: `[${start ?? ""}, ${end ?? "∞"})` };
}

export async function access({ etcd, read: { signal } }: Context): Promise<Access> {
  const { auth } = etcd;
  const settings = etcd.tenants.list({ signal });
  const [isAuthEnabled, users, roles, tenants, hasTenants] = await Promise.all([
    auth.isEnabled({ signal }).catch(() => null),
    sectionOf(auth.users({ signal }), async (name) => ({ name, roles: await auth.rolesOf(name, { signal }) })),
    sectionOf(auth.roles({ signal }), async (name) => {
      return { name, permissions: (await auth.permissionsOf(name, { signal })).map(grantOf) };
    }),
    sectionOf(settings, (setting) => setting),
    settings.then(
      () => true,
      (error: unknown) => !(error instanceof EtcdError && error.code === "Unimplemented"),
    ),
  ]);
  return { isAuthEnabled, users, roles, tenants: hasTenants ? tenants : null };
}
