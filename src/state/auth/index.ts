/**
 * Authentication and authorization: users, roles, their permissions, and auth tokens.
 *
 * Threads: the apply thread owns `AuthStore`, whose state is determined by the Raft log alone. The main thread owns the
 * tokens, which are local to each member, and a `RightsReplica`.
 *
 *   const auth = new AuthStore(backend, logger);
 *   auth.addUser({ name: "root", ... });                           // an error class, or null on success
 *   auth.rightsOf("alice")?.allows(Access.Read, bytes, start, end, endStart, endEnd);
 */
export { AuthStore, isNameTooLong, passwordBytesMax, type AuthObserver } from "./auth-store.js";
export { Access, isBackward, type Rights, type RoleExtensions } from "./rights.js";
export { RightsReplica, type RightsChange } from "./rights-replica.js";
export { JwtTokens } from "./jwt-tokens.js";
export { bytesOfName, nameFromBytes, NameReader } from "./names.js";
export { openTokens } from "./open-tokens.js";
export { SimpleTokens } from "./simple-tokens.js";
export { zeroRevision, type TokenOwner, type Tokens } from "./tokens.js";
export type { KeyRange } from "./range-set.js";
export type { GrantPlan } from "./grants.js";
