/** The parts from which features build their faults and commands. */
import type { Random } from "./random.js";
import { leader, type Fault, type MemberFlags, type Scenario } from "./scenario.js";

/** More flags than members, so that those that join later have their own too. */
const flagSets = 9;

export const withFaults = (scenario: Scenario, faults: readonly Fault[]): Scenario => ({
  ...scenario,
  faults: [...scenario.faults, ...faults],
});

export const withFlags = (scenario: Scenario, draw: () => MemberFlags): Scenario => ({
  ...scenario,
  flags: Array.from({ length: flagSets }, (_, i) => ({ ...scenario.flags?.[i], ...draw() })),
});

export const anyMember = ({ members }: Scenario, random: Random): number =>
  random.oneIn(3) ? leader : random.below(members);
export const isCorruption = ({ kind }: Fault): boolean =>
  kind === "bitFlip" || kind === "dbFlip" || kind === "misdirect" || kind === "emptyVolume";

/** Cuts the links between `member` and each of `peers`. */
export function cut(atMs: number, forMs: number, member: number, peers: readonly number[]): Fault {
  return {
    kind: "cut",
    atMs,
    forMs,
    links: peers.flatMap((peer) => [[member, peer] as const, [peer, member] as const]),
  };
}

/** Draws whether the operator interrupts a command, and whether it runs the command again. */
export function mishaps(
  { electionMs }: Scenario,
  random: Random,
): { interruptAfterMs?: number; repeatAfterMs?: number } {
  return {
    ...(random.oneIn(4) && { interruptAfterMs: random.pick([0.1, 2, 5, 100]) }),
    ...(random.oneIn(2) && { repeatAfterMs: random.pick([0, 0.2, 2]) * electionMs }),
  };
}

export function crash(atMs: number, downMs: number, member: number): Extract<Fault, { kind: "crash" }> {
  return { kind: "crash", atMs, member, downMs, point: null, count: 1 };
}
