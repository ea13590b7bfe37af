/**
 * The states of a cluster and the steps between them. Millions of cluster states combine only thousands of member
 * states, so the real code runs once for each member state and input, and the result is cached.
 */
import type { Message } from "../../src/raft/index.js";
import { History, type Fact } from "./history.js";
import { Host, type ClusterConfig, type Input } from "./host.js";
import { fingerprint } from "./transparent-raft.js";

/** An input for one member. Equal steps are the same object. */
export interface Step {
  readonly id: number;
  /** The member's ID. IDs are consecutive and start at 1. */
  readonly member: number;
  readonly input: Input;
}

/**
 * How a step is taken. A duplicated message stays in flight after its delivery. A grouped input shares one `flush` with
 * the member's next input.
 */
export type Manner = "plain" | "duplicated" | "grouped";

interface MemberState {
  readonly id: number;
  /** Inputs that lead a new member to this state. */
  readonly inputs: readonly (readonly [input: Input, isGrouped: boolean])[];
  readonly durableTerms: readonly number[];
  readonly durableCommit: number;
  /** By twice the step's ID, plus one if it is grouped. Null if the step has no effect. */
  readonly transitions: Map<number, Transition | null>;
}

interface Transition {
  readonly next: MemberState;
  readonly sent: readonly Step[];
  readonly facts: readonly Fact[];
}

export interface ClusterState {
  readonly members: readonly MemberState[];
  /** The messages in flight. A lost message is one that stays here forever. */
  readonly network: readonly Step[];
  readonly history: History;
}

/** Returns the object that `known` has for an equal `value`, and creates it if there is none. */
function intern<T>(known: Map<string, T>, value: unknown, create: (id: number) => T): T {
  const key = fingerprint(value);
  if (!known.has(key)) known.set(key, create(known.size));
  return known.get(key)!;
}

export class Cluster {
  readonly ids: readonly number[];
  readonly initial: ClusterState;
  /** The steps that complete a member's pending work. */
  readonly completions: readonly Step[];
  readonly #config: ClusterConfig;
  readonly #memberStates = new Map<string, MemberState>();
  readonly #steps = new Map<string, Step>();
  readonly #facts = new Map<string, Fact>();

  constructor(config: ClusterConfig) {
    this.#config = config;
    this.ids = [...config.voters, ...config.learners].map(Number);
    const members = this.ids.map((id) => this.#stateOf(new Host(BigInt(id), config), []));
    this.initial = { members, network: [], history: new History() };
    this.completions = this.ids.flatMap((id) => [this.step(id, { kind: "sync" }), this.step(id, { kind: "apply" })]);
  }

  step(member: number, input: Input): Step {
    return intern(this.#steps, [member, input], (id) => ({ id, member, input }));
  }

  /** Returns the state after a step, or null if the step has no effect. Throws if it violates a property. */
  take(state: ClusterState, step: Step, manner: Manner = "plain"): ClusterState | null {
    const from = state.members[step.member - 1]!;
    const isGrouped = manner === "grouped";
    const key = 2 * step.id + Number(isGrouped);
    let transition = from.transitions.get(key);
    if (transition === undefined) from.transitions.set(key, (transition = this.#run(from, step, isGrouped)));
    if (transition === null) return null;
    const members = state.members.slice();
    members[step.member - 1] = transition.next;
    let { history } = state;
    for (const fact of transition.facts) {
      if (fact.kind === "committed" && fact.entryTerms.length > history.committedEntries) checkQuorum(members, fact);
      if (fact.kind === "leftAlone" && members[Number(fact.voter) - 1]!.durableCommit < fact.index)
        throw new Error(`durability: member ${fact.voter} could restart with a voter that has exited`);
      history = history.with(fact);
    }
    const delivered = manner === "duplicated" ? -1 : state.network.indexOf(step);
    const network = state.network.filter((_, i) => i !== delivered);
    for (const message of transition.sent) network.push(message);
    return { members, network, history };
  }

  #run(from: MemberState, { member, input }: Step, isGrouped: boolean): Transition | null {
    const host = new Host(BigInt(member), this.#config);
    for (const earlier of from.inputs) host.handle(...earlier);
    const { messages, facts } = host.handle(input, isGrouped);
    const next = this.#stateOf(host, [...from.inputs, [input, isGrouped]]);
    if (next === from && messages.length === 0 && facts.length === 0) return null;
    const sent = messages.map((message) => this.step(Number(message.to), { kind: "receive", message }));
    return { next, sent, facts: facts.map((fact) => intern(this.#facts, fact, () => fact)) };
  }

  #stateOf({ state, durableTerms, durableCommit }: Host, inputs: MemberState["inputs"]): MemberState {
    return intern(this.#memberStates, state, (id) => ({
      id,
      inputs,
      durableTerms,
      durableCommit,
      transitions: new Map(),
    }));
  }
}

function checkQuorum(
  members: readonly MemberState[],
  { entryTerms, voterSets }: Extract<Fact, { kind: "committed" }>,
): void {
  const last = entryTerms.length - 1;
  for (const voters of voterSets) {
    const holders = voters.filter((id) => members[Number(id) - 1]!.durableTerms[last] === entryTerms[last]);
    if (2 * holders.length <= voters.length)
      throw new Error(`commit by a quorum: the entry is durable only on [${holders.join()}] of [${voters.join()}]`);
  }
}

/** Lists the numbers of a message, and the flags that are set. */
function describeMessage({ kind, from, to: _to, ...fields }: Message): string {
  const details = Object.entries(fields).flatMap(([name, value]) => {
    if (typeof value === "number") return [`${name} ${value}`];
    return value === true ? [name] : [];
  });
  return [`${kind} from ${from}`, ...details.sort()].join(", ");
}

function describeInput(input: Input): string {
  if (input.kind === "receive") return describeMessage(input.message);
  return input.kind === "confChange" ? `confChange ${JSON.stringify(input.change)}` : Object.values(input).join(" ");
}

export function describeStep({ member, input }: Step, manner: Manner = "plain"): string {
  return `member ${member}: ${describeInput(input)}${manner === "plain" ? "" : ` (${manner})`}`;
}
