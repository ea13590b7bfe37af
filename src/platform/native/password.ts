/**
 * Hashes of passwords (bcrypt). Each call takes 50 to 100 ms of a processor at etcd's usual cost.
 * Thread: a job's, but for entries of very old logs.
 */
import { addon } from "./addon.js";

// The addon is built from this tree, or published with this version.
const native = addon as {
  hashPassword(password: Uint8Array, cost: number): string;
  verifyPassword(password: Uint8Array, hash: Uint8Array): boolean;
};

/** A hash with a salt of its own; the cost is 4 to 31. */
export function hashPassword(password: Uint8Array, cost: number): string {
  return native.hashPassword(password, cost);
}

/** Whether the password has that hash. */
export function verifyPassword(password: Uint8Array, hash: Uint8Array): boolean {
  return native.verifyPassword(password, hash);
}
