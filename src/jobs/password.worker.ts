/** Entry point for password jobs. It is a separate file so that a thread started for a login loads little code. */
import { verifyPassword, hashPassword } from "../platform/native/index.js";
import type { PasswordJob } from "./job-pool.js";
import { enterJobThread, Niceness } from "./job-thread.js";

enterJobThread(Niceness.Normal);

/** Hashes a password, or checks it against a hash. Called by the pool. */
export function work(job: PasswordJob): string | boolean {
  return job.kind === "hash" ? hashPassword(job.password, job.cost) : verifyPassword(job.password, job.hash);
}
