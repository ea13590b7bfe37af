/** Follows the advice of every finding of doctor, on etcd-ts and on etcd. Most scenarios need LONG=1. */
import assert from "node:assert/strict";
import { findingIds } from "../../../src/tools/doctor/index.js";
import { etcdTest, extendedTest, test, isLongRun } from "../../support/index.js";
import { programPath } from "../tools/harness.js";
import { clientScenarios } from "./clients.js";
import { consensusScenarios } from "./consensus.js";
import { Incident, type Scenario } from "./incident.js";
import { membershipScenarios } from "./membership.js";
import { securityScenarios } from "./security.js";
import { storageScenarios } from "./storage.js";

const groups = {
  storage: storageScenarios,
  consensus: consensusScenarios,
  membership: membershipScenarios,
  clients: clientScenarios,
  security: securityScenarios,
};
const ours = { etcd: programPath("etcd"), etcdctl: programPath("etcdctl"), etcdutl: programPath("etcdutl") };

test("every finding has a scenario, which also runs on etcd unless etcd cannot cause the finding", () => {
  const all = Object.values(groups).flat();
  const missingFrom = (scenarios: readonly Scenario[]): string[] =>
    findingIds.filter((id) => !scenarios.some(({ cures }) => cures.includes(id)));
  assert.deepEqual(missingFrom(all), []);
  assert.deepEqual(missingFrom(all.filter(({ isExtension }) => !isExtension)), [
    "backup-conflict",
    "backup-gap",
    "backup-late",
    "client-certificate-expiry",
    "disk-nearly-full",
    "key-index-full",
    "member-diverged",
    "member-quarantined",
    "member-withdrawn",
    "member-degraded",
    "prefix-contained",
    "quorum-needs-full-member",
    "replacement-in-progress",
  ]);
});

async function play(scenario: Scenario, incident: Incident): Promise<void> {
  await scenario.run(incident);
  if (!incident.isSkipped) assert.deepEqual(incident.cured, new Set(scenario.cures));
}

for (const [group, scenarios] of Object.entries(groups)) {
  for (const scenario of scenarios.filter(({ isQuick }) => isQuick || isLongRun())) {
    const name = `${group}: ${scenario.name}`;
    extendedTest(`${name} (with etcd-ts)`, (t) => play(scenario, new Incident(t, ours)));
    if (!scenario.isExtension)
      etcdTest(`${name} (with etcd)`, (t, programs) => play(scenario, new Incident(t, programs)));
  }
}
