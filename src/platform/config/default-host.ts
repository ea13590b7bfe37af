/**
 * Finds the machine's default address: the first address of the interface with the default route, preferring IPv4. The
 * routing table is read from /proc, so there is no result on systems other than Linux.
 */
import { readFileSync } from "node:fs";
import { networkInterfaces } from "node:os";

const routeTables = [
  { family: "IPv4", path: "/proc/self/net/route", interfacePattern: /^(\S+)\t0{8}\t\S+\t\S+\t\S+\t\S+\t\S+\t0{8}\t/m },
  { family: "IPv6", path: "/proc/self/net/ipv6_route", interfacePattern: /^0{32} 00 .* (?!lo$)(\S+)$/m },
] as const;

/** Returns the machine's default address, or undefined if it has no default route. */
export function defaultHost(): string | undefined {
  const interfaces = listInterfaces();
  for (const { family, path, interfacePattern } of routeTables) {
    const name = interfacePattern.exec(readTable(path))?.[1];
    const found = interfaces[name ?? ""]?.find((address) => address.family === family);
    if (found !== undefined) return found.address;
  }
  return undefined;
}

/** Returns the network interfaces, or none if listing them is forbidden, as under systemd's RestrictAddressFamilies. */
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
