/** Runs programs under the restrictions of a hardened systemd unit (restrict.c). */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { packageRoot } from "./package-root.js";

export type Restriction = "unix" | "execute" | `${"kill" | "deny"} ${string}`;

/** Compiles the wrapper into `directory`, and returns the words to put before a command. */
export function restrictingWrapper(restriction: Restriction, directory: string): string[] {
  const [name = "", call = "reboot"] = restriction.split(" ");
  const program = join(directory, `restrict-${call}`);
  execFileSync("cc", [`-DCALL=SYS_${call}`, "-o", program, join(packageRoot, "test", "support", "restrict.c")]);
  return [program, name];
}
