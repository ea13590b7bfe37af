/** Checks of what clients hold: watchers and leases. */
import { loadTable, type Measure } from "../load.js";
import { leakedLeasesMin, loadReportsOf, type MemberState } from "../state.js";
import { counted, metricOf, type Check } from "./check.js";

/** Number of watchers on a member that suggests a leak: of one client or, if the clients are unknown, of all. */
const leakedWatchersMin = { client: 2000, member: 10_000 };
const holderShareMin = 0.2;

/** Names the clients with a large share. They choose their own names, so these never become part of a command. */
function holdersOf(members: readonly MemberState[], measure: Measure): string[] {
  return loadTable(loadReportsOf(members), measure)
    .clients.filter(({ share }) => share >= holderShareMin)
    .map(({ name, amountText }) => `about ${amountText} ${measure} belong to ${name}`);
}

function hasWatcherLeak(member: MemberState, count: number): boolean {
  if (member.load.value) {
    const [heaviest] = loadTable([member.load.value], "watches").clients;
    return Math.min(count, heaviest?.amount ?? 0) >= leakedWatchersMin.client;
  }
  const streams = metricOf(member, "etcd_debugging_mvcc_watch_stream_total").value || 1;
  return count >= Math.min(leakedWatchersMin.member, streams * leakedWatchersMin.client);
}

export const watchers: Check = (state, notes) => {
  const slow = notes.observed(state, (member) => member.slowWatchers).filter(([, count]) => count > 0);
  notes.reportIfAny({
    id: "slow-watchers",
    severity: "warning",
    summary: "Watchers are not keeping up, and the next compaction may cancel them",
    evidence: slow.map(([{ name }, count]) => `${name} has ${counted(count, "slow watcher")}`),
    fix: "Restart the client that is not reading its events. Its connection may have a large Send-Q in `ss -tn` on the member's host.",
  });
  const counts = notes.observed(state, (member) => metricOf(member, "etcd_debugging_mvcc_watcher_total"));
  for (const [{ name, load }, count] of counts)
    if (load.error !== undefined && count >= leakedWatchersMin.client)
      notes.skip(`the watchers by client on ${name}: ${load.error}`);
  notes.reportIfAny({
    id: "watcher-leak",
    severity: "warning",
    summary: "A client may be leaking watchers",
    evidence: counts
      .filter(([member, count]) => hasWatcherLeak(member, count))
      .flatMap(([member, count]) => [`${member.name} has ${count} watchers`, ...holdersOf([member], "watches")]),
    fix: "Restart the client, which ends its watchers, and make it cancel those that it no longer needs. Restarting a member does not help, because clients resume their watches.",
  });
};

export const leases: Check = (state, notes) => {
  if (state.leases.error !== undefined) return notes.skip(`cannot list the leases: ${state.leases.error}`);
  const { count, sample } = state.leases.value;
  const unused = sample.filter(({ hasKeys }) => !hasKeys).sort((a, b) => b.ttl - a.ttl);
  const [longest] = unused;
  if (longest === undefined || (count * unused.length) / sample.length < leakedLeasesMin) return;
  notes.report({
    id: "lease-leak",
    severity: "warning",
    summary: "A client may be leaking leases",
    evidence: [
      `there are ${count} leases, and ${unused.length} in a sample of ${sample.length} have no keys`,
      ...holdersOf(state.members, "leases"),
    ],
    fix:
      `Restart the client, and make it reuse or revoke its leases. The leaked ones then expire in about ${longest.ttl} s; ` +
      `follow one with \`etcdctl lease timetolive ${longest.id.toString(16)}\`. Do not revoke all leases, which would delete their keys.`,
  });
};
