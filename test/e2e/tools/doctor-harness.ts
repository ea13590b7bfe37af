/** Runs `etcdctl doctor` against test clusters, and waits for its findings. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import type { CheckResult, Finding } from "../../../src/tools/doctor/index.js";
import { Cluster, patience, readMetric, until, type ClusterMember } from "../../support/index.js";
import { ownEtcdctl } from "../own-etcdctl.js";
import { runProgram } from "../pair.js";

export interface Report {
  readonly code: number;
  readonly verdict: string;
  readonly checks: readonly CheckResult[];
  readonly findings: readonly Finding[];
}

/** Limits that the latencies of a busy test machine do not reach. */
export const lenientTiming = ["--heartbeat-interval=1m", "--election-timeout=10m"];

export const endpointsOf = (...members: readonly ClusterMember[]): string =>
  `--endpoints=${members.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join()}`;

export async function startCluster(t: TestContext, ...args: Parameters<typeof Cluster.start>): Promise<Cluster> {
  const cluster = await Cluster.start(...args);
  t.after(() => cluster.stop());
  return cluster;
}

/**
 * Repeats doctor until its report is as expected, because a fault takes time to show and a busy machine may miss a
 * timeout. The timeout is short at first, since unreachable members use all of it, and grows with each attempt.
 */
export async function doctorUntil(args: readonly string[], isExpected: (report: Report) => boolean): Promise<Report> {
  let report: Report | undefined;
  let timeoutMs = 1000 * patience;
  const attempt = async (): Promise<boolean> => {
    const command = ["doctor", "-w", "json", `--command-timeout=${(timeoutMs += 250)}ms`, ...args];
    const { stdout, stderr, code } = await runProgram(ownEtcdctl, command, { env: { PATH: process.env["PATH"] } });
    assert.equal(stderr, "");
    const { verdict, checks } = JSON.parse(stdout) as Report;
    report = { code, verdict, checks, findings: checks.flatMap(({ findings }) => findings) };
    return isExpected(report);
  };
  await until(attempt, () => JSON.stringify(report));
  return report!;
}

/** Waits for a finding whose evidence matches, and returns it with the whole report. */
export async function expectFinding(args: readonly string[], id: string, evidence: RegExp): Promise<Report & Finding> {
  const matches = (finding: Finding): boolean => finding.id === id && evidence.test(finding.evidence.join("\n"));
  const report = await doctorUntil(args, ({ findings }) => findings.some(matches));
  const finding = report.findings.find(matches)!;
  return { ...report, ...finding };
}

/** Waits until a member has recorded `count` round trips to a peer. etcd records one every 30 seconds. */
export async function waitForRoundTrips({ clientPort }: ClusterMember, count: number): Promise<void> {
  const metric = "etcd_network_peer_round_trip_time_seconds_count\\{.*\\}";
  // A scrape every few milliseconds would keep a core busy.
  await until(async () => (await readMetric(clientPort, metric)) >= count || delay(1000, false), "round trips");
}

export const statusOf = ({ checks }: Report, name: string): string | undefined =>
  checks.find((check) => check.name === name)?.status;
