/** The oracle's model of authentication. The only role is root, so a user has either every permission or none. */
import type { InternalRaftRequest } from "../../src/proto/index.js";

export class AuthOracle {
  #isEnabled = false;
  #revision = 1;
  #hasRole = false;
  /** For each user, the index of the entry that last revoked its role: 0 if it never had it, Infinity while it has it. */
  readonly #revokedIndexes = new Map<string, number>();

  /** Returns whether the user has had the role in the state at `index`, or in any later one. */
  hasHadRoleSince(user: string, index: number): boolean {
    return (this.#revokedIndexes.get(user) ?? 0) > index;
  }

  /** Returns whether a request on keys must be rejected. Any change invalidates the entries that are in flight. */
  denies({ header }: InternalRaftRequest): boolean {
    return this.#isEnabled && (!this.#isRoot(header!.username) || header!.authRevision < this.#revision);
  }

  apply(index: number, request: InternalRaftRequest): void {
    if (this.#isEnabled && !this.#isRoot(request.header?.username ?? "")) return;
    const { authEnable, authRoleAdd, authUserAdd: add, authUserGrantRole: grant, authUserRevokeRole: revoke } = request;
    const users = this.#revokedIndexes;
    if (authEnable !== undefined) this.#isEnabled = this.#isRoot("root");
    if (authRoleAdd !== undefined && !this.#hasRole) this.#hasRole = true;
    else if (add !== undefined && !users.has(add.name)) users.set(add.name, 0);
    else if (grant !== undefined && users.has(grant.user) && !this.#isRoot(grant.user)) users.set(grant.user, Infinity);
    else if (revoke !== undefined && this.#isRoot(revoke.name)) users.set(revoke.name, index);
    else return;
    this.#revision++;
  }

  #isRoot(user: string): boolean {
    return this.#revokedIndexes.get(user) === Infinity;
  }
}
