/** Resolves the names in --only to the scenarios, workloads and other measurements for one cluster size. */
import type { BenchOptions } from "./options.js";
import { isFirstMinute, type Suite } from "./scenario-runs.js";
import { scenariosFor } from "./scenarios.js";
import { clusterWorkloads, serverWorkloads } from "./workloads/index.js";

/** What to measure on clusters of one size. Without names, it is the default set. */
export interface Selection {
  readonly members: number;
  readonly only: readonly string[];
}

export interface Plan extends Suite {
  /** Names of the selected workloads, and of the measurements that are neither scenarios nor workloads. */
  readonly others: readonly string[];
}

const namesOf = (list: readonly { readonly name: string }[]): string[] => list.map(({ name }) => name);

export function selectionsOf({ members, only, withClusters }: BenchOptions): Selection[] {
  return [{ members, only }, ...(withClusters ? [{ members: 3, only }] : [])];
}

/** Returns whether the options change the conditions under which the scenarios run. */
export const hasConditions = (options: BenchOptions): boolean => options.mutualTls || isFirstMinute(options);

/** Throws if a name is unknown, or cannot run under the selected conditions. */
export function planOf(selection: Selection, options: BenchOptions, hasH2load: boolean): Plan {
  const { members, only } = selection;
  // The other generators cannot present a client certificate.
  const scenarios = scenariosFor(members).filter(
    ({ generator }) => !options.mutualTls || generator === "load" || generator === "none",
  );
  const extras = hasConditions(options) ? [] : members === 1 ? ["wal", "content"] : [];
  const workloads = (members === 1 ? serverWorkloads : clusterWorkloads).filter(
    ({ supportsMutualTls }) => !isFirstMinute(options) && (!options.mutualTls || supportsMutualTls === true),
  );
  const known = [...namesOf(scenarios), ...extras, ...namesOf(workloads)];
  for (const name of only)
    if (!known.includes(name)) throw new Error(`--only: unknown name ${name}; expected one of ${known.join(", ")}`);
  const isSelected = (name: string): boolean => only.length === 0 || only.includes(name);
  const runsAll = options.all && members === options.members;
  const selected = scenarios.filter(({ name, generator }) => isSelected(name) && (generator !== "h2load" || hasH2load));
  return {
    members,
    scenarios: selected,
    others: [
      ...extras.filter(isSelected),
      ...namesOf(
        workloads.filter(
          ({ name, isLong, isDefault }) =>
            (runsAll && isLong !== true) ||
            (isDefault === true && options.peerRttMs === 0 ? isSelected(name) : only.includes(name)),
        ),
      ),
    ],
  };
}
