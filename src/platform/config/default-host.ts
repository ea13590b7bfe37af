/**
 * The machine's address as others see it: the first of the interface that has the default route, IPv4 before IPv6.
 * Linux alone tells its routes by file; elsewhere there is no such address.
 */
import { readFileSync } from "node:fs";
import { networkInterfaces } from "node:os";

const routeTables = [
  { family: "IPv4", path: "/proc/self/net/route", interfacePattern: /^(\S+)\t0{8}\t\S+\t\S+\t\S+\t\S+\t\S+\t0{8}\t/m },
  { family: "IPv6", path: "/proc/self/net/ipv6_route", interfacePattern: /^0{32} 00 .* (?!lo$)(\S+)$/m },
] as const;

/** Undefined where the machine has no default route. */
export function defaultHost(): string | undefined {
  const interfaces = listInterfaces();
  for (const { family, path, interfacePattern } of routeTables) {
    const name = interfacePattern.exec(readTable(path))?.[1];
    const found = interfaces[name ?? ""]?.find((address) => address.family === family);
    if (found !== undefined) return found.address;
  }
  return undefined;
}

/** None where the process may not ask for them, as below RestrictAddressFamilies of systemd. */
function listInterfaces(): ReturnType<typeof networkInterfaces> {
  try {
    return networkInterfaces();
  } catch {
    return {};
  }
}

function readTable(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return "";
  }
}
