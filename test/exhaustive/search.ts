/**
 * Explores every sequence of steps from a start state, up to a given length. A step delivers any message in flight,
 * completes a member's pending work, or uses up one of the start state's events. The search is breadth-first, so it
 * reports a shortest counterexample.
 */
import { Cluster, describeStep, type ClusterState, type Step } from "./cluster.js";
import type { ClusterConfig } from "./host.js";
import { Preparation } from "./preparation.js";
import type { StartState } from "./start-states.js";
import { VisitedStates } from "./visited-states.js";

interface SearchOptions extends Pick<ClusterConfig, "RawNode" | "checksDurability"> {
  readonly depth: number;
}

interface SearchResult {
  readonly states: number;
  /** The violated property, followed by one line per step. */
  readonly counterexample: string | null;
}

type Path = { readonly step: Step; readonly before: Path } | null;

interface Visit {
  readonly state: ClusterState;
  /** Bit i is set if event i has occurred. */
  readonly usedEvents: number;
  readonly path: Path;
}

const describePath = (path: Path): string =>
  path === null ? "" : `${describePath(path.before)}\n  ${describeStep(path.step)}`;

export function search(start: Omit<StartState, "depths">, options: SearchOptions): SearchResult {
  const cluster = new Cluster({ voters: [1n, 2n, 3n], learners: [], preVote: true, ...start.config, ...options });
  const preparation = new Preparation(cluster);
  start.prepare(preparation);
  const events = start.events.map(({ on = cluster.ids, ...input }) => on.map((id) => cluster.step(id, input)));
  const visited = new VisitedStates();
  visited.add(preparation.state, 0);
  let next: Visit[] = [{ state: preparation.state, usedEvents: 0, path: null }];
  let depth = 0;
  let counterexample: string | null = null;

  const tryAll = (from: Visit, steps: readonly Step[], usedEvents: number): void => {
    for (const step of steps) {
      try {
        const state = cluster.take(from.state, step);
        if (state === null || !visited.add(state, usedEvents) || depth === options.depth) continue;
        next.push({ state, usedEvents, path: { step, before: from.path } });
      } catch (error) {
        counterexample ??= `${(error as Error).message}${describePath({ step, before: from.path })}`;
      }
    }
  };
  const expand = (from: Visit): void => {
    const { state, usedEvents } = from;
    tryAll(from, state.network, usedEvents);
    tryAll(from, cluster.completions, usedEvents);
    for (let i = 0; i < events.length; i++) {
      // An event that is listed twice in a row is used in order, because the other order leads to the same states.
      const mustWait = start.events[i] === start.events[i - 1] && (usedEvents & (1 << (i - 1))) === 0;
      if ((usedEvents & (1 << i)) === 0 && !mustWait) tryAll(from, events[i]!, usedEvents | (1 << i));
    }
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
