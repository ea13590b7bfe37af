/**
 * Users, roles, what they allow, and tokens by which callers prove who they are.
 *
 * Threads: apply has the store (`AuthStore`), which follows from the log alone; main has the tokens, which each member
 * keeps for itself.
 *
 *   const auth = new AuthStore(backend, logger);
 *   auth.addUser({ name: "root", ... });                           // why it is refused, or null
 *   auth.rightsOf("alice")?.allows(Access.Read, bytes, start, end, endStart, endEnd);
 */
export { AuthStore, type RoleExtensions } from "./auth-store.js";
export { compareBytes } from "./compare-bytes.js";
export { Access, type Rights } from "./rights.js";
export { JwtTokens } from "./jwt-tokens.js";
export { openTokens } from "./open-tokens.js";
export { SimpleTokens } from "./simple-tokens.js";
export type { TokenOwner, Tokens } from "./tokens.js";
