/**
 * Explores every sequence of steps from a start state, up to a given length. A step delivers any message in flight,
 * completes a member's pending work, or uses up one of the start state's events. The search is breadth-first, so it
 * reports a shortest counterexample.
 */
import { Cluster, describeStep, type ClusterState, type Manner, type Step } from "./cluster.js";
import type { ClusterConfig } from "./host.js";
import { Preparation } from "./preparation.js";
import type { StartState } from "./start-states.js";
import { VisitedStates } from "./visited-states.js";

interface SearchOptions extends Pick<ClusterConfig, "RaftNode" | "checksDurability"> {
  readonly depth: number;
}

interface SearchResult {
  readonly states: number;
  /** The violated property, followed by one line per step. */
  readonly counterexample: string | null;
}

type Path = { readonly step: Step; readonly manner: Manner; readonly before: Path } | null;

interface Visit {
  readonly state: ClusterState;
  /** Bit i is set if event i has occurred. The two bits after the events record a duplicate and a group. */
  readonly usedEvents: number;
  readonly path: Path;
}

const describePath = (path: Path): string =>
  path === null ? "" : `${describePath(path.before)}\n  ${describeStep(path.step, path.manner)}`;

/** The network never duplicates a proposal. */
const canRepeat = ({ input }: Step): boolean => input.kind === "receive" && input.message.kind !== "proposal";

export function search(start: Omit<StartState, "depths">, options: SearchOptions): SearchResult {
  const cluster = new Cluster({ voters: [1n, 2n, 3n], learners: [], preVote: true, ...start.config, ...options });
  const preparation = new Preparation(cluster);
  try {
    start.prepare(preparation);
  } catch (error) {
    return { states: 0, counterexample: `${(error as Error).message}\n  on the way to the start state` };
  }
  const events = start.events.map(({ on = cluster.ids, ...input }) => on.map((id) => cluster.step(id, input)));
  const duplicateBit = start.duplicates === true ? 1 << events.length : 0;
  const groupBit = start.groups === true ? 2 << events.length : 0;
  const visited = new VisitedStates();
  visited.add(preparation.state, 0);
  let next: Visit[] = [{ state: preparation.state, usedEvents: 0, path: null }];
  let depth = 0;
  let counterexample: string | null = null;

  const tryAll = (from: Visit, steps: readonly Step[], usedEvents: number, manner: Manner): void => {
    for (const step of steps) {
      try {
        const state = cluster.take(from.state, step, manner);
        if (state === null || !visited.add(state, usedEvents) || depth === options.depth) continue;
        next.push({ state, usedEvents, path: { step, manner, before: from.path } });
      } catch (error) {
        counterexample ??= `${(error as Error).message}${describePath({ step, manner, before: from.path })}`;
      }
    }
  };
  const tryEveryStep = (from: Visit, usedEvents: number, manner: Manner): void => {
    tryAll(from, from.state.network, usedEvents, manner);
    tryAll(from, cluster.completions, usedEvents, manner);
    for (let i = 0; i < events.length; i++) {
      // An event that is listed twice in a row is used in order, because the other order leads to the same states.
      const mustWait = start.events[i] === start.events[i - 1] && (usedEvents & (1 << (i - 1))) === 0;
      if ((usedEvents & (1 << i)) === 0 && !mustWait) tryAll(from, events[i]!, usedEvents | (1 << i), manner);
    }
  };
  const expand = (from: Visit): void => {
    const { state, usedEvents } = from;
    tryEveryStep(from, usedEvents, "plain");
    if ((groupBit & ~usedEvents) !== 0) tryEveryStep(from, usedEvents | groupBit, "grouped");
    if ((duplicateBit & ~usedEvents) !== 0)
      tryAll(from, state.network.filter(canRepeat), usedEvents | duplicateBit, "duplicated");
  };

  while (next.length > 0) {
    const level = next;
    next = [];
    depth++;
    while (level.length > 0) {
      expand(level.pop()!);
      if (counterexample !== null) return { states: visited.size, counterexample };
    }
  }
  return { states: visited.size, counterexample };
}
