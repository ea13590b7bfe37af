/** The content of the report, which its text and its HTML page share. */
import { diskVerdictTexts, p99SamplesMin, timeText } from "../../../src/tools/tuning/index.js";
import { formatNumber, table, type Rows } from "../report.js";
import { causesOf, spaceCauses, unknownCauseText, unknownMemoryAdvice } from "./causes.js";
import { needsOf, shares, type Footprint } from "./footprint.js";
import { backlogSecondsMax } from "./generator.js";
import { limitNames, limits, measuredMs, missesOf, outcomeOf, phaseOf, type Miss, type Trial } from "./limits.js";
import { keysOf, writesPerSecondOf } from "./model.js";
import { diskOf, type Setup } from "./setup.js";
import { nodesText, sizeText, verdictOf, type Findings, type Verdict } from "./verdict.js";

export interface Report {
  readonly verdict: Verdict;
  /** In ascending order of size. */
  readonly trials: readonly Trial[];
  readonly members: Rows;
  readonly conditions: Rows;
  readonly measured: Rows;
  readonly estimated: Rows;
  /** The explanation of each mark. A cell that ends with "[1]" refers to the first. */
  readonly marks: readonly string[];
  /** What limits the meaning of the results. */
  readonly notes: readonly string[];
}

/** Adds an explanation, and returns the mark that refers to it. */
type Mark = (explanation: string) => string;

const capitalized = (text: string): string => text[0]!.toUpperCase() + text.slice(1);
const known = (value: number, format: (value: number) => string): string =>
  Number.isNaN(value) ? "unknown" : format(value);

function memberRows({ members }: Setup, trials: readonly Trial[], mark: Mark): Rows {
  const rows = members.map(({ name, server, isLeader, cores, limits: { memory, database } }, i) => {
    const disk = diskOf(trials, i);
    const advice = "Check it with etcdutl disk-check, and put the WAL on a faster disk of its own (--wal-dir).";
    const slow = `The disk of ${name} is slow: ${diskVerdictTexts.slow}, and writes wait for these syncs. ${advice}`;
    return [
      name,
      server,
      isLeader ? "leader" : "follower",
      known(cores, String),
      sizeText(memory),
      sizeText(database),
      disk === null ? "unknown" : timeText(disk.p99Ms),
      disk?.verdict === "slow" ? `slow ${mark(slow)}` : (disk?.verdict ?? "unknown"),
    ];
  });
  return [["endpoint", "server", "role", "cores", "usable memory", "quota", "WAL sync p99", "disk"], ...rows];
}

function conditionRows({ clusterSize, clientTls, peerTls, credentials, roundTripMs, generator }: Setup): Rows {
  return [
    ["condition", "value"],
    ["members in the cluster", known(clusterSize, String)],
    ["encryption to clients", clientTls],
    ["encryption between members", peerTls],
    ["credentials", credentials],
    ["round trips to a quorum, idle", timeText(roundTripMs)],
    ["load generator", `${generator.host}, ${generator.cores} cores, ${generator.threads} threads`],
  ];
}

function missExplanation(trial: Trial, miss: Miss, roundTripMs: number): string {
  const { what, phase } = miss;
  const meaning =
    what === "backlog"
      ? `the writes of ${backlogSecondsMax} s were in flight, so the load was stopped: requests would time out`
      : what === "election"
        ? "the cluster held an election, during which all writes wait"
        : `the ${limits[what].title} was ${timeText(measuredMs(trial, what))}, above the limit of ${timeText(limits[what].maxMs)}: ${limits[what].effect}`;
  const causes = causesOf(miss, roundTripMs).map(
    ({ name, evidence, advice }) => `${capitalized(name)} ran out: ${evidence}. ${advice}`,
  );
  return `At ${nodesText(trial.nodes)}, ${meaning}. ${causes.join(" ") || unknownCauseText(phase)}`;
}

function stopExplanation({ nodes, stop }: Trial): string {
  const at = `At ${nodesText(nodes)}`;
  if (stop?.kind === "space") {
    const { name, advice } = spaceCauses[stop.space];
    return `${at}, a member had used ${100 * shares.stop}% of ${name}, so the load was stopped to protect the cluster. ${advice}`;
  }
  if (stop?.kind === "error") {
    const advice = stop.needsConsent
      ? "Stop the other client, and repeat the run with --yes if its history may be discarded."
      : "Look for the cause in the members' log output, and repeat the run.";
    return `${at}, ${stop.message}. This size has no result. ${advice}`;
  }
  return `${at}, the load ended before all limits were measured. This size has no result. Repeat the run.`;
}

function trialRow(trial: Trial, roundTripMs: number, mark: Mark): string[] {
  const misses = missesOf(trial);
  const marksOf = (...kinds: Miss["what"][]): string[] =>
    misses.filter(({ what }) => kinds.includes(what)).map((miss) => mark(missExplanation(trial, miss, roundTripMs)));
  const steady = phaseOf(trial, "steady");
  const outcome = outcomeOf(trial);
  return [
    formatNumber(trial.nodes, 0),
    formatNumber(steady === undefined ? Number.NaN : steady.writes / steady.seconds, 0),
    ...limitNames.map((name) => {
      const ms = measuredMs(trial, name);
      return [Number.isNaN(ms) ? "–" : timeText(ms), ...marksOf(name)].join(" ");
    }),
    sizeText(trial.peak.database),
    sizeText(trial.peak.memory),
    [
      outcome,
      ...marksOf("backlog", "election"),
      ...(outcome === "stopped" || outcome === "incomplete" ? [mark(stopExplanation(trial))] : []),
    ].join(" "),
  ];
}

function measuredRows(trials: readonly Trial[], roundTripMs: number, mark: Mark): Rows {
  return [
    ["nodes", "writes/s", ...limitNames.map((name) => limits[name].title), "database", "process memory", "result"],
    ...trials.map((trial) => trialRow(trial, roundTripMs, mark)),
    ["limit", "", ...limitNames.map((name) => timeText(limits[name].maxMs)), "", "", ""],
  ];
}

/** Returns the needs of each size. The manual's table of sizes consists of these rows too. */
export function estimatedRows(footprint: Footprint, sizes: readonly number[]): Rows {
  const rows = sizes.map((nodes) => {
    const { quotaBytes, memoryBytes } = needsOf(footprint, nodes);
    const counts = [nodes, keysOf(nodes), writesPerSecondOf(nodes)].map((count) => formatNumber(count, 0));
    return [...counts, sizeText(quotaBytes), sizeText(memoryBytes)];
  });
  return [["nodes", "keys", "writes/s", "estimated quota", "estimated memory"], ...rows];
}

function notesOf(
  { members, clusterSize, generator }: Setup,
  { ceiling, trials, footprint }: Findings,
  verdict: Verdict,
): string[] {
  const passed = trials.find(({ nodes }) => nodes === verdict.passedNodes);
  const writes = passed && phaseOf(passed, "steady")!.writes;
  return [
    verdict.isAtCeiling &&
      (ceiling.isAssumed
        ? unknownMemoryAdvice
        : `No size is run that would use over ${100 * shares.planned}% of ${spaceCauses[ceiling.space].name}. ${spaceCauses[ceiling.space].advice}`),
    footprint.nodes > 0 &&
      verdict.estimate.nodes > 2 * footprint.nodes &&
      `The estimated memory may be too high, because it scales up the fixed costs at ${nodesText(footprint.nodes)} too.`,
    members.some(({ hasMetrics }) => !hasMetrics) &&
      "An endpoint does not serve its member's /metrics, so that member's disk, CPU and memory were not observed.",
    members.length < clusterSize &&
      `Only ${members.length} of ${clusterSize} members were observed. The others are assumed to have the same quota and memory.`,
    generator.sharesHost && "An endpoint is on the load generator's host, where the two compete for CPU time.",
    writes !== undefined &&
      writes < p99SamplesMin &&
      `The p99 at ${nodesText(verdict.passedNodes)} rests on only ${writes} writes. Raise --seconds for a reliable one.`,
  ].filter((note) => typeof note === "string");
}

export function reportOf(setup: Setup, findings: Findings): Report {
  const verdict = verdictOf(findings);
  const trials = findings.trials.toSorted((a, b) => a.nodes - b.nodes);
  const marks: string[] = [];
  const mark: Mark = (explanation) => `[${marks.push(explanation)}]`;
  const { nodes } = verdict.estimate;
  return {
    verdict,
    trials,
    members: memberRows(setup, trials, mark),
    conditions: conditionRows(setup),
    measured: measuredRows(trials, setup.roundTripMs, mark),
    estimated: estimatedRows(findings.footprint, nodes === 0 ? [] : [nodes, 2 * nodes]),
    marks,
    notes: notesOf(setup, findings, verdict),
  };
}

/** The verdict comes last, so that it stays on a terminal's screen. */
export function reportText({ verdict, members, conditions, measured, estimated, marks, notes }: Report): string {
  const blocks = [
    table(members),
    table(conditions),
    `Measured:\n${table(measured)}`,
    marks.map((text, i) => `[${i + 1}] ${text}`).join("\n"),
    estimated.length > 1 ? `Estimated for each member:\n${table(estimated)}` : "",
    notes.join("\n"),
    verdict.sentences.join("\n"),
  ];
  return blocks.filter((block) => block !== "").join("\n\n");
}
