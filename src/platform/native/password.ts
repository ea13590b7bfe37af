/**
 * Password hashing with bcrypt. Each call takes 50 to 100 ms of CPU time at etcd's default cost.
 *
 * Thread: any. The work is done on libuv's thread pool, except by `hashPasswordSync`. With `isBackground`, it is done
 * on a new thread of low priority, and the call throws if the system cannot create one.
 */
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  passwordThreadsMax(): number;
  hashPassword(password: Uint8Array, cost: number): Promise<string>;
  hashPasswordInBackground(password: Uint8Array, cost: number): Promise<string>;
  hashPasswordSync(password: Uint8Array, cost: number): string;
  verifyPassword(password: Uint8Array, hash: Uint8Array): Promise<boolean>;
  verifyPasswordInBackground(password: Uint8Array, hash: Uint8Array): Promise<boolean>;
};

/** Returns the number of passwords that may be hashed at a time. It follows `usableCores` and the CPU quota. */
export const passwordThreadsMax: () => number = native.passwordThreadsMax;

/** Hashes a password with a random salt. `cost` must be from 4 to 31. */
export function hashPassword(password: Uint8Array, cost: number, isBackground = false): Promise<string> {
  return isBackground ? native.hashPasswordInBackground(password, cost) : native.hashPassword(password, cost);
}

/** Like `hashPassword`, but blocks the calling thread. */
export function hashPasswordSync(password: Uint8Array, cost: number): string {
  return native.hashPasswordSync(password, cost);
}

/** Returns whether the password matches the hash. */
export function verifyPassword(password: Uint8Array, hash: Uint8Array, isBackground = false): Promise<boolean> {
  return isBackground ? native.verifyPasswordInBackground(password, hash) : native.verifyPassword(password, hash);
}
