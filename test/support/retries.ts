/**
 * Decides which failures of a test with real processes may be retried: a failure to set up, and an exceeded time limit.
 * A busy machine causes both. Every other failure is final, because a retry would hide a bug that occurs only sometimes.
 */

/** Prefix of the output line that announces a retry. The runner counts these lines. */
export const retryPrefix = "once more: ";

/** The line by which a test process tells the runner that a member has crashed, or has exited with an error. */
export const memberFailedLine = "[a member has failed]\n";

/** The message of a server that could not start because another process took its port. */
export const portTaken = /EADDRINUSE|address already in use/i;

const timeLimit = /timed out|(?<![-\w])timeout\b|deadline ?exceeded|within \d+ m?s\b/i;

/** Returns whether a test that threw `error` may be retried. */
export function isRetryable(error: unknown): boolean {
  const { code, message } = (typeof error === "string" ? { message: error } : Object(error)) as NodeJS.ErrnoException;
  if (code === "ERR_ASSERTION" || typeof message !== "string") return false;
  // The other lines quote histories and log output, where timeouts are normal. A command prints its reason after "Error: ".
  const reasons = message.split("\n").filter((line, index) => index === 0 || line.startsWith("Error: "));
  return portTaken.test(message) || reasons.some((line) => timeLimit.test(line));
}

const crash = /\bpanic: |fatal error: |"level": ?"(fatal|panic)"|signal: (segmentation|abort|bus|illegal)/;
/** A failed comparison of testify or go-cmp. */
const wrongResult = /^\s+Error: +\t(?!Received unexpected error|Condition never satisfied)|-want.*\+got/m;
/** The messages of time limits that the tests of etcd and Kubernetes set, besides those of `timeLimit`. */
const goTimeLimit = /Condition never satisfied|over allowed threshold|took too long|time out after/;
/**
 * The whole output of a test that passed its checks, but deleted the data directory of a member that was still shutting
 * down. Some of etcd's tests send SIGTERM without waiting, and a member that stops replaces its history file.
 */
const earlyCleanup = /^(=== .*\n)+ +testing\.go:\d+: TempDir RemoveAll cleanup: .*: directory not empty\n\s*--- /;

/** Returns a Go test's output without the log output of its clients and servers. */
export const messagesOfGoTest = (output: string): string => output.replace(/^.*(logger\.go:\d+:|\(\d+\): ).*\n/gm, "");

/** Like `isRetryable`, for the output of one failed Go test without its subtests. */
export function isGoTestRetryable(output: string): boolean {
  const messages = messagesOfGoTest(output);
  if (wrongResult.test(messages)) return false;
  if (output.split("\n").some((line) => crash.test(line) && !portTaken.test(line))) return false;
  return portTaken.test(output) || [timeLimit, goTimeLimit, earlyCleanup].some((reason) => reason.test(messages));
}
