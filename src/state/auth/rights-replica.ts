/**
 * A copy of the users' permissions, which follows an `AuthStore` on another thread. It contains no passwords.
 *
 * Thread: main.
 */
import { decodeRole, type Permission } from "../../proto/index.js";
import { mergeRights, type Rights, type RoleExtensions } from "./rights.js";

/** The new value of one part of the auth state. It can be encoded as JSON. Null means that the part was deleted. */
export type RightsChange =
  | { readonly kind: "user"; readonly name: string; readonly roles: readonly string[] | null }
  /** `record` is an authpb.Role in Base64. */
  | { readonly kind: "role"; readonly name: string; readonly record: string | null }
  | {
      readonly kind: "extensions";
      readonly included: readonly (readonly [string, readonly string[]])[];
      readonly anonymous: readonly string[];
    }
  | { readonly kind: "revision"; readonly revision: number };

export class RightsReplica {
  readonly #users = new Map<string, readonly string[]>();
  readonly #roles = new Map<string, string>();
  /** Cache of merged permissions. Users with the same roles share an entry. */
  readonly #rights = new Map<string, Rights>();
  #extensions: RoleExtensions = { included: new Map(), anonymous: [] };
  #revision = 0;

  get revision(): number {
    return this.#revision;
  }

  update(change: RightsChange): void {
    this.#rights.clear();
    switch (change.kind) {
      case "user":
        return setOrDelete(this.#users, change.name, change.roles);
      case "role":
        return setOrDelete(this.#roles, change.name, change.record);
      case "extensions":
        this.#extensions = { included: new Map(change.included), anonymous: change.anonymous };
        return;
      case "revision":
        this.#revision = change.revision;
    }
  }

  /** See `AuthStore.rightsOf`. */
  rightsOf(name: string): Rights | undefined {
    const { anonymous, included } = this.#extensions;
    const roles = name === "" && anonymous.length > 0 ? anonymous : this.#users.get(name);
    if (roles === undefined) return undefined;
    const key = JSON.stringify(roles);
    const rights = this.#rights.get(key) ?? mergeRights(roles, included, (role) => this.#permissionsOf(role));
    this.#rights.set(key, rights);
    return rights;
  }

  #permissionsOf(role: string): readonly Permission[] {
    return decodeRole(Buffer.from(this.#roles.get(role) ?? "", "base64")).keyPermission;
  }
}

function setOrDelete<T>(map: Map<string, T>, name: string, value: T | null): void {
  if (value === null) map.delete(name);
  else map.set(name, value);
}
