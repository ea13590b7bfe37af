/** The notation of the behavior tables in this directory. */
import { bytesOfWord, wordOf } from "../../platform/base/table.test-support.js";
import type { EtcdErrorClass } from "../../proto/errors/index.js";
import * as proto from "../../proto/index.js";
import { Bucket, type SmallBucket } from "../../storage/backend/index.js";
import type { AuthStore } from "./auth-store.js";
import { nameFromBytes } from "./names.js";

const someHash = btoa("$2a$04$".padEnd(60, "h"));

/** Returns a row's encoded request, and a function that applies it. */
export function authRequestOf(input: string): [Uint8Array, (store: AuthStore) => EtcdErrorClass | null] {
  const [method, ...words] = input.replace("LONGEST", "n".repeat(32_768)).split(" ");
  const [name = "", second = "", third = someHash] = words.map((word) => nameFromBytes(bytesOfWord(word)));
  const range = { key: bytesOfWord(words[1]), rangeEnd: bytesOfWord(words[2]) };
  switch (method) {
    case "AuthEnable":
      return [new Uint8Array(0), (store) => store.enable()];
    case "AuthDisable":
      return [new Uint8Array(0), (store) => store.disable()];
    case "UserAdd": {
      const options = second === "" ? undefined : { noPassword: second === "no-password" };
      const request = { name, options, password: "secret", hashedPassword: third };
      return [proto.encodeAuthUserAddRequest(request), (store) => store.addUser(request)];
    }
    case "UserDelete":
      return [proto.encodeAuthUserDeleteRequest({ name }), (store) => store.deleteUser(name)];
    case "UserChangePassword": {
      const request = { name, password: "", hashedPassword: second };
      return [proto.encodeAuthUserChangePasswordRequest(request), (store) => store.changePassword(request)];
    }
    case "UserGrantRole": {
      const request = { user: name, role: second };
      return [proto.encodeAuthUserGrantRoleRequest(request), (store) => store.grantRole(request)];
    }
    case "UserRevokeRole": {
      const request = { name, role: second };
      return [proto.encodeAuthUserRevokeRoleRequest(request), (store) => store.revokeRole(request)];
    }
    case "RoleAdd":
      return [proto.encodeAuthRoleAddRequest({ name }), (store) => store.addRole(name)];
    case "RoleDelete":
      return [proto.encodeAuthRoleDeleteRequest({ role: name }), (store) => store.deleteRole(name)];
    case "RoleGrantPermission": {
      const request = { name, perm: words.length > 1 ? { ...range, permType: Number(words[3]) } : undefined };
      return [proto.encodeAuthRoleGrantPermissionRequest(request), (store) => store.grantPermission(request)];
    }
    case "RoleRevokePermission": {
      const request = { role: name, ...range };
      return [proto.encodeAuthRoleRevokePermissionRequest(request), (store) => store.revokePermission(request)];
    }
    default:
      throw new Error(`unknown method ${method}`);
  }
}

type Records = ReadonlyMap<string, string>;

/** Returns the contents of the auth buckets. */
export function authRecords(read: (bucket: SmallBucket) => Iterable<{ key: Uint8Array; value: Uint8Array }>): Records {
  const records = new Map<string, string>();
  for (const bucket of [Bucket.Auth, Bucket.AuthUsers, Bucket.AuthRoles])
    for (const { key, value } of read(bucket)) {
      const isRevision = bucket === Bucket.Auth && value.length === 8;
      records.set(`${bucket}/${wordOf(key)}`, isRevision ? `${Buffer.from(value).readBigUInt64BE()}` : wordOf(value));
    }
  return records;
}

/** Formats the result of a row of auth-store.table.txt. */
export function authResult(error: string, before: Records, after: Records, logged: readonly string[]): string {
  const revisionKey = "auth/authRevision";
  const step = Number(after.get(revisionKey)) - Number(before.get(revisionKey));
  const changes = [...new Set([...before.keys(), ...after.keys()])]
    .filter((key) => key !== revisionKey && before.get(key) !== after.get(key))
    .map((key) => `${key} ${after.get(key) ?? "deleted"}`);
  return [`${error || "ok"}${step === 0 ? "" : `, revision +${step}`}`, ...changes, ...logged]
    .join("\n")
    .replace(/\$2a\$04\$.{53}/g, "BCRYPT")
    .replaceAll("n".repeat(32_768), "LONGEST");
}

/** Returns the grants of a row of backward-ranges.table.txt. */
export function grantsOf(input: string): proto.Permission[] {
  return input.split(" ").map((word) => {
    const [key, end] = word.split("-");
    return {
      permType: proto.PermissionType.READ,
      key: bytesOfWord(key),
      rangeEnd: bytesOfWord(end === "" ? "%00" : end),
    };
  });
}

/** Formats the result of a row of backward-ranges.table.txt. */
export async function allowedRanges(allows: (key: string, end: string) => boolean | Promise<boolean>): Promise<string> {
  const letters = "abcdefgh";
  const words: string[] = [];
  for (const key of letters) {
    let ends = "";
    for (const end of letters) if (end <= key && (await allows(key, end))) ends += end;
    if (ends !== "") words.push(`${key}:${ends}`);
  }
  return words.join(" ") || "none";
}
