// Tenants by prefix. Each gets a user who may access only its prefix and, on etcd-ts, a quota.
// The permissions are enforced once authentication is enabled. Set ETCDCTL_USER to root:password in that case.
import { connect, EtcdError, optionsFromEnv } from "etcd-ts/client";

const options = optionsFromEnv(process.env);
await using admin = await connect(options);

const user = { name: "acme", password: crypto.randomUUID() };
const prefix = "tenants/acme/";
const quota = { type: "quota", prefix, keys: 2 } as const;

await admin.auth.addRole(user.name);
await admin.auth.grantPermission(user.name, { access: "readwrite", prefix });
await admin.auth.addUser(user.name, user.password);
await admin.auth.grantRole(user.name, user.name);
let hasQuota = true;
try {
  await admin.tenants.set(quota);
} catch (error) {
  if (!(error instanceof EtcdError && error.code === "Unimplemented")) throw error;
  hasQuota = false;
}

const outcome = (request: Promise<unknown>): Promise<string> => request.then(() => "allowed", (error: EtcdError) => error.code);

// With a namespace, the tenant's code does not need to know its prefix.
await using tenant = await connect({ ...options, user, namespace: prefix });
for (const key of ["a", "b", "c"]) console.log(`${key}: ${await outcome(tenant.put(key, "1"))}`);
await using intruder = await connect({ ...options, user });
console.log(`outside the prefix: ${await outcome(intruder.get("tenants/globex/a"))}`);

if (hasQuota) await admin.tenants.remove(quota);
await admin.deleteAll({ prefix });
await admin.auth.deleteUser(user.name);
await admin.auth.deleteRole(user.name);
