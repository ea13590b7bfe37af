/**
 * The states of a cluster and the steps between them. Millions of cluster states combine only thousands of member
 * states, so the real code runs once for each member state and input, and the result is cached.
 */
import { messageName, type Message } from "../../src/raft/index.js";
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

interface MemberState {
  readonly id: number;
  /** Inputs that lead a new member to this state. */
  readonly inputs: readonly Input[];
  readonly durableTerms: readonly number[];
  /** Null if the step has no effect. */
  readonly transitions: Map<Step, Transition | null>;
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
  take(state: ClusterState, step: Step): ClusterState | null {
    const from = state.members[step.member - 1]!;
    let transition = from.transitions.get(step);
    if (transition === undefined) from.transitions.set(step, (transition = this.#run(from, step)));
    if (transition === null) return null;
    const members = state.members.slice();
    members[step.member - 1] = transition.next;
    let { history } = state;
    for (const fact of transition.facts) {
      if (fact.kind === "committed" && fact.entryTerms.length > history.committedEntries) checkQuorum(members, fact);
      history = history.with(fact);
    }
    const delivered = state.network.indexOf(step);
    const network = state.network.filter((_, i) => i !== delivered);
    for (const message of transition.sent) network.push(message);
    return { members, network, history };
  }

  #run(from: MemberState, { member, input }: Step): Transition | null {
    const host = new Host(BigInt(member), this.#config);
    for (const earlier of from.inputs) host.handle(earlier);
    const { messages, facts } = host.handle(input);
    const next = this.#stateOf(host, [...from.inputs, input]);
    if (next === from && messages.length === 0 && facts.length === 0) return null;
    const sent = messages.map((message) => this.step(Number(message.to), { kind: "receive", message }));
    return { next, sent, facts: facts.map((fact) => intern(this.#facts, fact, () => fact)) };
  }

  #stateOf({ state, durableTerms }: Host, inputs: readonly Input[]): MemberState {
    return intern(this.#memberStates, state, (id) => ({ id, inputs, durableTerms, transitions: new Map() }));
  }
}

function checkQuorum(
  members: readonly MemberState[],
  { entryTerms, voters }: Extract<Fact, { kind: "committed" }>,
): void {
  const last = entryTerms.length - 1;
  const holders = voters.filter((id) => members[Number(id) - 1]!.durableTerms[last] === entryTerms[last]);
  if (2 * holders.length <= voters.length)
    throw new Error(`commit by a quorum: the entry is durable only on [${holders.join()}]`);
}

function describeMessage({ type, from, term, index, reject }: Message): string {
  return `${messageName(type)} from ${from}, term ${term}, index ${index}${reject ? ", rejected" : ""}`;
}

export function describeStep({ member, input }: Step): string {
  return `member ${member}: ${input.kind === "receive" ? describeMessage(input.message) : Object.values(input).join(" ")}`;
}
