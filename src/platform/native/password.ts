/**
 * Password hashing with bcrypt. Each call takes 50 to 100 ms of CPU time at etcd's default cost.
 *
 * Thread: a job thread. The apply thread hashes only when it applies very old Raft entries that contain a plaintext
 * password.
 */
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  hashPassword(password: Uint8Array, cost: number): string;
  verifyPassword(password: Uint8Array, hash: Uint8Array): boolean;
};

/** Hashes a password with a random salt. `cost` must be from 4 to 31. */
export function hashPassword(password: Uint8Array, cost: number): string {
  return native.hashPassword(password, cost);
}

/** Returns whether the password matches the hash. */
export function verifyPassword(password: Uint8Array, hash: Uint8Array): boolean {
  return native.verifyPassword(password, hash);
}
