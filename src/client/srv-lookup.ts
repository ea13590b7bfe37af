/** Looks up SRV records as Go's resolver does. Node's ignores the search list of resolv.conf. */
import type { SrvRecord } from "node:dns";
import { readFileSync } from "node:fs";

/** The limit that resolv.conf(5) sets. */
const ndotsMax = 15;

/** Returns the names to query for `name`, in order, given the text of resolv.conf. */
export function searchNames(name: string, resolvConf: string): readonly string[] {
  if (name.endsWith(".")) return [name];
  let domains: readonly string[] = [];
  let ndots = 1;
  for (const line of resolvConf.split("\n")) {
    const [keyword, ...values] = line.trim().split(/\s+/);
    if (keyword === "search" || keyword === "domain") domains = values.filter((domain) => domain !== ".");
    const option = keyword === "options" ? values.findLast((value) => /^ndots:\d+$/.test(value)) : undefined;
    if (option !== undefined) ndots = Math.min(ndotsMax, Number(option.slice("ndots:".length)));
  }
  const completed = domains.map((domain) => `${name}.${domain}`);
  return name.split(".").length > ndots ? [name, ...completed] : [...completed, name];
}

/** Returns whether a lookup failed because the name has no such records, and not because DNS is unavailable. */
export function isNoSuchRecord(error: unknown): boolean {
  return ["ENOTFOUND", "ENODATA", "EBADNAME"].includes((error as NodeJS.ErrnoException).code ?? "");
}

/** Returns the records of the first name in the search list that has any. Throws the resolver's error. */
export async function lookupSrv(name: string): Promise<readonly SrvRecord[]> {
  // Loaded here, because most commands never need it. A new resolver reads the current resolv.conf.
  const resolver = new (process.getBuiltinModule("node:dns/promises").Resolver)({ timeout: 2000, tries: 2 });
  const failures = new Map<string, unknown>();
  for (const candidate of searchNames(name, readResolvConf())) {
    try {
      return await resolver.resolveSrv(candidate);
    } catch (error) {
      failures.set(candidate, error);
    }
  }
  throw [...failures.values()].find((error) => !isNoSuchRecord(error)) ?? failures.get(name);
}

function readResolvConf(): string {
  try {
    return readFileSync("/etc/resolv.conf", "utf8");
  } catch {
    // Without the file there is no search list.
    return "";
  }
}
