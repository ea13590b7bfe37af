/**
 * Runs a sequence of operations on a pair of servers, collects the differences, and shrinks a failing sequence. A run
 * continues after a harmless difference, so that it reports all of them. It stops when the two stores have diverged.
 */
import { isJsonList, isJsonObject } from "../support/index.js";
import type { Difference } from "./compare.js";
import { defaultLimits, Generator, openingOperations, type Limits } from "./generator.js";
import { describe, type Operation, type Outcome } from "./operation.js";
import { Pair, type ComparedPair, type Mismatch } from "./session.js";

/** Result of a run. */
export interface RunResult {
  readonly executed: number;
  /** Distinct mismatches. Only the first of several similar ones is kept. */
  readonly mismatches: readonly Mismatch[];
  readonly operations: readonly Operation[];
  readonly counts: Readonly<Record<string, number>>;
  /** Number of times that etcd returned each status. Shows whether the run covered every kind of error. */
  readonly statuses: Readonly<Record<string, number>>;
}

const mismatchesMax = 30;

/**
 * Number of operations between restarts. Both members are killed and restarted, and the comparison continues on the
 * recovered data.
 */
const restartEvery = 2500;

const status: Operation = { kind: "grpc", rpc: "etcdserverpb.Maintenance/Status", request: {} };

const hashKv: Operation = { kind: "grpc", rpc: "etcdserverpb.Maintenance/HashKV", request: {} };

/** Returns the store revision from a response header, or 0 if there is none. */
const headerRevision = (outcome: Outcome): number => {
  const body = isJsonList(outcome.body) ? outcome.body[0] : outcome.body;
  const header = isJsonObject(body) ? body["header"] : undefined;
  return isJsonObject(header) ? Number(header["revision"] ?? 0) : 0;
};

const kindOf = (operation: Operation): string => {
  if (operation.kind === "restart") return "restart";
  if (operation.kind === "http") return `http ${operation.note}`;
  return operation.kind === "raw" ? `raw ${operation.note}` : `${operation.kind} ${operation.rpc}`;
};

const statusName = (operation: Operation, outcome: Outcome): string => {
  if (operation.kind === "restart") return "restart";
  const isGrpc = operation.kind !== "gateway" && operation.kind !== "http";
  return isGrpc ? `${outcome.status} ${outcome.message}` : `HTTP ${outcome.status}`;
};

const signature = (operation: Operation, differences: readonly Difference[]): string => {
  const paths = differences.map(({ path }) => path.replace(/\d+/g, "n"));
  const detail = operation.kind === "http" ? `${operation.method} ${operation.path} ${operation.body}` : "";
  const messages = differences
    .filter(({ path }) => path === "message")
    .map(({ etcd, ours }) => `${String(etcd)}|${String(ours)}`);
  return [kindOf(operation), detail, ...paths, ...messages].join("\n");
};

const failed = (error: unknown): Difference => ({
  path: "(no response)",
  etcd: null,
  ours: error instanceof Error ? error.message : String(error),
});

/** Runs one operation. A server that does not respond at all also counts as a difference. */
const step = async (
  pair: ComparedPair,
  operation: Operation,
): Promise<{ etcd: Outcome | null; differences: Difference[] }> => {
  try {
    return await pair.run(operation);
  } catch (error) {
    return { etcd: null, differences: [failed(error)] };
  }
};

class Findings {
  readonly mismatches: Mismatch[] = [];
  readonly #seen = new Set<string>();

  add(index: number, operation: Operation, differences: readonly Difference[]): void {
    const key = signature(operation, differences);
    if (this.#seen.has(key)) return;
    this.#seen.add(key);
    this.mismatches.push({ index, operation, differences });
  }
}

/**
 * Returns the fixed operation scheduled at index `i`, if any: periodic restarts, each followed by HashKV and Status,
 * and a final HashKV.
 */
const operationAt = (i: number, count: number): Operation | null => {
  if (i > 0 && i % restartEvery === 0) return { kind: "restart" };
  if (i === count - 1 || (i > 1 && i % restartEvery === 1)) return hashKv;
  return i > 2 && i % restartEvery === 2 ? status : null;
};

/** Runs the fixed opening operations and then random ones, `count` in total. */
export const runSeed = async (
  pair: ComparedPair,
  seed: number,
  count: number,
  limits: Limits = defaultLimits,
): Promise<RunResult> => {
  const generator = new Generator(seed, await pair.memberId(), limits);
  const fixed = openingOperations();
  const operations: Operation[] = [];
  const findings = new Findings();
  const counts: Record<string, number> = {};
  const statuses: Record<string, number> = {};
  let current = 1;
  for (let i = 0; i < count; i++) {
    const planned = operationAt(i, count) ?? fixed[i];
    if (planned !== undefined) generator.noteExternalOperation(planned);
    const operation = planned ?? generator.next(current);
    operations.push(operation);
    const kind = operation.kind === "raw" || operation.kind === "http" ? operation.kind : kindOf(operation);
    counts[kind] = (counts[kind] ?? 0) + 1;
    const { etcd, differences } = await step(pair, operation);
    if (etcd !== null) {
      current = headerRevision(etcd) || current;
      const status = statusName(operation, etcd);
      statuses[status] = (statuses[status] ?? 0) + 1;
    }
    if (differences.length === 0) continue;
    findings.add(i, operation, differences);
    if (findings.mismatches.length >= mismatchesMax || (await haveDiverged(pair))) break;
  }
  return { executed: operations.length, mismatches: findings.mismatches, operations, counts, statuses };
};

const haveDiverged = async (pair: ComparedPair): Promise<boolean> => (await step(pair, hashKv)).differences.length > 0;

/** Runs all of the given operations and returns the mismatches. */
export const runOperations = async (pair: ComparedPair, operations: readonly Operation[]): Promise<Mismatch[]> => {
  const findings = new Findings();
  for (const [index, operation] of operations.entries()) {
    const { differences } = await step(pair, operation);
    if (differences.length > 0) findings.add(index, operation, differences);
  }
  return findings.mismatches;
};

/** The two programs to compare. */
export interface Programs {
  readonly etcd: readonly string[];
  readonly other: readonly string[];
}

/**
 * Returns whether the last operation produces a difference on a fresh pair. Returns false if the deadline `endMs`
 * passes first: with operations removed, a watch may wait for a revision that is never reached.
 */
const failsAtEnd = async (programs: Programs, operations: readonly Operation[], endMs: number): Promise<boolean> => {
  const pair = await Pair.start(programs.etcd, programs.other);
  let closed: Promise<void> | undefined;
  const timer = setTimeout(() => void (closed = pair.close()), Math.max(1, endMs - performance.now()));
  let fails = false;
  for (const operation of operations) {
    if (closed === undefined) fails = (await step(pair, operation)).differences.length > 0;
  }
  clearTimeout(timer);
  // Close a second time, in case a restart was in flight during the first close.
  await closed;
  await pair.close();
  return fails && closed === undefined;
};

/**
 * Shrinks a sequence whose last operation fails, within a time budget. It first tries the last operation alone. It then
 * removes halves, quarters and so on of the preceding operations, keeping each removal after which the sequence still
 * fails.
 */
export const shrink = async (
  programs: Programs,
  operations: readonly Operation[],
  budgetMs: number,
): Promise<readonly Operation[]> => {
  const end = performance.now() + budgetMs;
  const culprit = operations.slice(-1);
  if (await failsAtEnd(programs, culprit, end)) return culprit;
  let before = operations.slice(0, -1);
  for (let chunk = Math.ceil(before.length / 2); chunk >= 1; chunk = chunk === 1 ? 0 : Math.ceil(chunk / 2)) {
    for (let at = 0; at < before.length;) {
      if (performance.now() > end) return [...before, ...culprit];
      const fewer = [...before.slice(0, at), ...before.slice(at + chunk)];
      if (await failsAtEnd(programs, [...fewer, ...culprit], end)) before = fewer;
      else at += chunk;
    }
  }
  return [...before, ...culprit];
};

/** Formats a mismatch: the request, etcd's response and ours. */
export const report = ({ index, operation, differences }: Mismatch): string => {
  const lines = differences.map(
    ({ path, etcd, ours }) => `    ${path}\n      etcd: ${JSON.stringify(etcd)}\n      ours: ${JSON.stringify(ours)}`,
  );
  return `#${index} ${describe(operation)}\n${lines.join("\n")}`;
};
