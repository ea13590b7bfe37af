/** Runs the checks of `etcdctl doctor`, prints their results and chooses the exit code. */
import { tlsOptionsError } from "../../client/index.js";
import { badArguments, CommandError, ExitCode, print, printable, type Paint } from "../cli/index.js";
import {
  checkNames,
  collectState,
  diagnose,
  isQuarantined,
  loadGapsOf,
  loadReportsOf,
  loadTables,
  serverOf,
  serverText,
  type CheckResult,
  type ClusterState,
  type Finding,
  type Severity,
} from "../doctor/index.js";
import type { Session } from "./session.js";

interface DoctorOptions {
  readonly heartbeatMs: number;
  readonly electionMs: number;
  readonly ignore: readonly string[];
  readonly environment: Readonly<Record<string, string | undefined>>;
}

const exitCodes = {
  healthy: 0,
  unreachable: ExitCode.BadConnection,
  incomplete: ExitCode.Incomplete,
  warning: 8,
  critical: 9,
};
type Verdict = keyof typeof exitCodes;

const severities: readonly Severity[] = ["critical", "warning", "info"];
const colors = {
  critical: "red",
  warning: "yellow",
  info: "blue",
  passed: "green",
  skipped: "yellow",
  pending: "gray",
  "not-applicable": "gray",
} as const;

export async function runDoctor(
  session: Session,
  { ignore, environment, ...settings }: DoctorOptions,
  paint: Paint,
): Promise<void> {
  const { endpoints, security, display, flags } = session;
  if (display.format !== "simple" && display.format !== "json")
    throw new CommandError(ExitCode.BadFeature, `${display.format} not supported as output format`);
  const unknown = ignore.find((name) => !checkNames.includes(name));
  if (unknown !== undefined) throw badArguments(`unknown check "${unknown}"; the checks are ${checkNames.join(", ")}`);
  const problem = endpoints.length === 0 ? "--endpoints is empty" : await tlsOptionsError(security.tls);
  if (problem !== undefined) throw badArguments(problem);
  const state = await collectState({
    client: { endpoints, ...security },
    timeoutMs: flags["command-timeout"],
    leases: !ignore.includes("leases"),
    deletions: !ignore.includes("deletions"),
    hashes: !ignore.includes("consistency"),
    prefixes: !ignore.includes("prefixes") || !ignore.includes("compaction"),
  });
  const all = diagnose(state, settings);
  const results = all
    .filter(({ name }) => !ignore.includes(name))
    .map((result) => ({
      ...result,
      findings: result.findings.map((finding) => ({ ...finding, fix: withoutConflicts(finding.fix, environment) })),
    }));
  const isUnreachable = findingsOf(all).some(({ id }) => id === "cluster-unreachable");
  const verdict = isUnreachable ? "unreachable" : verdictOf(results);
  print(display.format === "json" ? jsonOf(state, results, verdict) : textOf(state, results, verdict, paint));
  if (verdict !== "healthy") throw new CommandError(exitCodes[verdict], "");
}

/** etcdctl rejects a flag whose environment variable is also set, so a command in the advice must unset that. */
function withoutConflicts(fix: string, environment: DoctorOptions["environment"]): string {
  return fix.replace(/(?<=`)etcdctl [^`]+/g, (command) => {
    const conflicts = (command.match(/(?<= --)[a-z-]+/g) ?? [])
      .map((flag) => `ETCDCTL_${flag.toUpperCase().replaceAll("-", "_")}`)
      .filter((name) => environment[name]);
    return conflicts.length === 0 ? command : `env -u ${conflicts.join(" -u ")} ${command}`;
  });
}

/** Returns all findings, the most severe first. */
function findingsOf(results: readonly CheckResult[]): Finding[] {
  const findings = results.flatMap((result) => result.findings);
  return severities.flatMap((severity) => findings.filter((finding) => finding.severity === severity));
}

function verdictOf(results: readonly CheckResult[]): Verdict {
  const worst = findingsOf(results)[0]?.severity;
  if (worst === "critical" || worst === "warning") return worst;
  return results.some(({ status, reasons }) => (status === "skipped" || status === "findings") && reasons.length > 0)
    ? "incomplete"
    : "healthy";
}

function roleOf(state: ClusterState, member: ClusterState["members"][number]): string {
  const status = member.status.value;
  if (isQuarantined(state, member)) return "quarantined";
  if (status === undefined) return "unknown";
  if (member.isLearner) return "learner";
  return status.leader === 0n ? "no leader" : status.leader === member.id ? "leader" : "follower";
}

function memberLines(state: ClusterState): string[] {
  const rows = state.members
    .toSorted((a, b) => a.name.localeCompare(b.name))
    .map((member) =>
      [member.name, roleOf(state, member), serverText(member), member.endpoint || "-"].map((cell) => printable(cell)),
    );
  const table = [["MEMBER", "ROLE", "SERVER", "ENDPOINT"], ...rows];
  const padded = (cell: string, i: number): string => cell.padEnd(Math.max(...table.map((row) => row[i]!.length)));
  return ["", ...table.map((row) => row.map(padded).join("  ").trimEnd())];
}

function jsonOf(state: ClusterState, checks: readonly CheckResult[], verdict: Verdict): string {
  const members = state.members.map((member) => {
    const { id, name, endpoint, isLearner, status } = member;
    const server = serverOf(member);
    return {
      id: id?.toString(16),
      name,
      endpoint,
      isLearner,
      role: roleOf(state, member),
      version: status.value?.version,
      server: server?.name ?? null,
      release: server?.release ?? null,
      error: status.error,
    };
  });
  return `${JSON.stringify({ verdict, members, checks, load: { tables: loadTables(loadReportsOf(state.members)), unknown: loadGapsOf(state.members) } })}\n`;
}

/** Names the heaviest client, prefix and key of each kind of load. */
function loadLines({ members }: ClusterState): string[] {
  const lines = loadTables(loadReportsOf(members)).flatMap(({ title, clients, prefixes, keys }) =>
    [clients[0], prefixes[0], keys[0]].flatMap((row, i) =>
      row === undefined
        ? []
        : `  ${(i === 0 ? title : "").padEnd(15)}${row.amountText.padStart(8)} ${String(Math.round(100 * row.share)).padStart(4)}%  ${row.name}`,
    ),
  );
  return [
    "",
    "Heaviest clients, prefixes and keys:",
    ...lines,
    ...loadGapsOf(members).map((gap) => `  unknown for ${printable(gap)}`),
  ];
}

const sentencePerLine = (fix: string): string => fix.replace(/(?<=\.) (?=[A-Z])/g, "\n       ");

/** Member names and error messages come from the cluster, so they are escaped. */
function textOf(state: ClusterState, results: readonly CheckResult[], verdict: Verdict, paint: Paint): string {
  const nameWidth = Math.max(...checkNames.map((name) => name.length));
  const lines = results.map((result) => {
    const { name, status, reasons } = result;
    const label = status === "findings" ? findingsOf([result])[0]!.severity : status;
    const more = reasons.length > 1 ? ` (and ${reasons.length - 1} more)` : "";
    const note =
      reasons.length === 0
        ? ""
        : `${status === "findings" ? ", and partly skipped" : ""}: ${printable(reasons[0]!)}${more}`;
    return `${name.padEnd(nameWidth)}  ${paint(colors[label], label.replace("-", " "))}${note}`;
  });
  if (verdict !== "unreachable") lines.push(...memberLines(state), ...loadLines(state));
  for (const { severity, summary, evidence, fix } of findingsOf(results)) {
    lines.push("", `${paint(colors[severity], severity.toUpperCase())}: ${paint("bold", printable(summary))}`);
    lines.push(...evidence.map((line) => `  - ${printable(line)}`), `  Fix: ${sentencePerLine(printable(fix))}`);
  }
  return `${lines.join("\n")}\n\nResult: ${verdict}\n`;
}
