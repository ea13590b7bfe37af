/** The pool's work on passwords. It is a file of its own, so that a thread that starts for a login loads little. */
import { verifyPassword, hashPassword } from "../platform/native/index.js";
import type { PasswordJob } from "./job-pool.js";
import { enterJobThread, Niceness } from "./job-thread.js";

enterJobThread(Niceness.Normal);

/** A hash, or whether the password has it; called by the pool. */
export function work(job: PasswordJob): string | boolean {
  return job.kind === "hash" ? hashPassword(job.password, job.cost) : verifyPassword(job.password, job.hash);
}
