/** Runs dns-faults.ts with and without peer TLS, which dial in different ways. */
import { test } from "node:test";
import { runWithOwnDns } from "../../support/index.js";

for (const scheme of ["http", "https"]) {
  test(`a cluster survives a DNS outage, a name that never resolves, and a new address (${scheme})`, (t) =>
    runWithOwnDns(t, new URL("dns-faults.js", import.meta.url), scheme));
}
