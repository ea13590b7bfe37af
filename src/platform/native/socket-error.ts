/** Converts the failure of one of the addon's sockets to an error like those of Node's sockets. */
import { getSystemErrorName } from "node:util";

/** `errno` is the operating system's error number, or 0. */
export function socketErrorOf({
  errno,
  error,
}: {
  readonly errno: number;
  readonly error: string;
}): NodeJS.ErrnoException {
  return Object.assign(new Error(error), errno > 0 && { code: getSystemErrorName(-errno) });
}
