/** Drives a new cluster along one fixed sequence of steps, to the state from which a search starts. */
import assert from "node:assert/strict";
import type { Message } from "../../src/raft/index.js";
import { describeStep, type Cluster, type ClusterState, type Step } from "./cluster.js";
import type { Input } from "./host.js";

/** A kind of message, or "apply" for the application of configuration changes. */
type Work = Message["kind"] | "apply";

export class Preparation {
  readonly #cluster: Cluster;
  state: ClusterState;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.state = cluster.initial;
  }

  /** Gives a member an input, which must have an effect. */
  give(member: number, input: Input): this {
    const step = this.#cluster.step(member, input);
    assert.ok(this.#take(step), `no effect: ${describeStep(step)}`);
    return this;
  }

  /** Gives a member an input that it may refuse. */
  offer(member: number, input: Input): this {
    this.#take(this.#cluster.step(member, input));
    return this;
  }

  /** Lets `members` complete their work and exchange messages, other than the exceptions, until they are idle. */
  settle(members = this.#cluster.ids, ...exceptions: Work[]): this {
    const isAllowed = ({ member, input }: Step): boolean => {
      const { kind, from } = input.kind === "receive" ? input.message : { kind: input.kind, from: member };
      return members.includes(member) && members.includes(Number(from)) && !exceptions.some((each) => each === kind);
    };
    for (;;) {
      if (this.#cluster.completions.some((step) => isAllowed(step) && this.#take(step))) continue;
      const message = this.state.network.find(isAllowed);
      if (message === undefined) return this;
      if (!this.#take(message))
        this.state = { ...this.state, network: this.state.network.filter((m) => m !== message) };
    }
  }

  /** Delivers the oldest message of a kind to a member. */
  deliver(kind: Message["kind"], to: number): this {
    const step = this.state.network.find(
      ({ member, input }) => member === to && input.kind === "receive" && input.message.kind === kind,
    );
    assert.ok(step !== undefined, "no such message is in flight");
    return this.give(to, step.input);
  }

  /** Loses the messages in flight from and to `members`. */
  loseMessages(members = this.#cluster.ids): this {
    const isLost = ({ member, input }: Step): boolean =>
      members.includes(member) || (input.kind === "receive" && members.includes(Number(input.message.from)));
    this.state = { ...this.state, network: this.state.network.filter((step) => !isLost(step)) };
    return this;
  }

  /** Makes a member the leader of an idle cluster. */
  elect(member: number): this {
    return this.give(member, { kind: "timeout" }).settle();
  }

  /** Makes a member the leader with the vote of one peer, and loses its first appends. */
  electWithoutAppends(member: number, voter: number): this {
    return this.give(member, { kind: "timeout" }).settle([member, voter], "append").loseMessages();
  }

  #take(step: Step): boolean {
    const next = this.#cluster.take(this.state, step);
    this.state = next ?? this.state;
    return next !== null;
  }
}
