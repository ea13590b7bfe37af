/** Fills and empties a test cluster. */
import { bytes, EtcdError, text, type Client } from "../client/library/index.js";
import type { StartOptions } from "./api.js";

export const rootUser = { name: "root", password: "root" } as const;
const concurrency = 64;

async function forEach<T>(items: readonly T[], action: (item: T) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < items.length; at += concurrency)
    await Promise.all(items.slice(at, at + concurrency).map(action));
}

export async function populate(client: Client, { seed = {}, auth = false }: StartOptions): Promise<void> {
  const raw = client.prefix("", bytes);
  await forEach(Object.entries(seed), ([key, value]) =>
    raw.put(key, typeof value === "string" ? text.encode(value) : value),
  );
  if (!auth || (await client.auth.isEnabled())) return;
  if (!(await client.auth.users()).includes("root")) await client.auth.addUser(rootUser.name, rootUser.password);
  if (!(await client.auth.roles()).includes("root")) await client.auth.addRole("root");
  await client.auth.grantRole(rootUser.name, "root");
  await client.auth.enable();
}

/** With `keepsRoot`, the root user and role remain. */
export async function clear(client: Client, keepsRoot: boolean): Promise<void> {
  const { auth, leases, maintenance, tenants } = client;
  const settings = await tenants.list().catch((error: unknown) => {
    if (error instanceof EtcdError && error.code === "Unimplemented") return [];
    throw error;
  });
  for (const setting of settings) await tenants.remove(setting);
  await forEach(await leases.list(), (id) => leases.revoke(id));
  await client.deleteAll({ prefix: "" });
  const isRemoved = (name: string): boolean => !keepsRoot || name !== "root";
  for (const user of (await auth.users()).filter(isRemoved)) await auth.deleteUser(user);
  for (const role of (await auth.roles()).filter(isRemoved)) await auth.deleteRole(role);
  const alarms = await maintenance.alarms();
  if (alarms.length === 0) return;
  // The next write would raise NOSPACE again unless the space is reclaimed.
  const { revision } = await client.atomic().get("\0").commit();
  await maintenance.compact(revision, { physical: true }).catch(() => {});
  for (const endpoint of client.endpoints) await maintenance.defragment(endpoint);
  for (const alarm of alarms) await maintenance.disarm(alarm);
}
