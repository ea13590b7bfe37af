/** Formats system errors with Go's wording, which external tools match on. */
import { getSystemErrorMap } from "node:util";

const reasons: Readonly<Record<string, string>> = {
  EACCES: "permission denied",
  EADDRINUSE: "address already in use",
  EADDRNOTAVAIL: "cannot assign requested address",
  EISDIR: "is a directory",
  ENOENT: "no such file or directory",
  ENOEXEC: "exec format error",
  ENOSPC: "no space left on device",
  ENOTDIR: "not a directory",
  EROFS: "read-only file system",
};

/** Returns Go's message for an errno name such as "ENOENT", or `fallback` if it is not in the table. */
export function systemReason(code: string, fallback: string): string {
  return reasons[code] ?? fallback;
}

function reasonOf(error: unknown): string {
  const { code = "", errno = 0, message } = error as NodeJS.ErrnoException;
  return systemReason(code, getSystemErrorMap().get(errno)?.[1] ?? message);
}

/** Describes a failure to open a file, such as "open /a: permission denied". */
export function openErrorText(path: string, error: unknown): string {
  return `open ${path}: ${reasonOf(error)}`;
}

/** Describes a failed system call on `path`, such as "read /etc: is a directory". */
export function systemErrorText(error: unknown, path: string): string {
  return `${(error as NodeJS.ErrnoException).syscall ?? "open"} ${path}: ${reasonOf(error)}`;
}

const nodeSystemError = /\b(E[A-Z0-9]+): ([a-z/ -]+), (\w+)(?: '(.*?)'(?: -> '(.*?)')?(?!\w))?/g;

/** Rewrites Node's "ENOENT: no such file or directory, open '/a'" as Go words it, also inside a longer message. */
export function withGoSystemErrors(message: string): string {
  return message.replace(nodeSystemError, (_, code: string, reason: string, call: string, from = "", to = "") => {
    return `${[call, from, to].filter(Boolean).join(" ")}: ${systemReason(code, reason)}`;
  });
}
