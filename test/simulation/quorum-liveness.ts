/**
 * Checks that a healthy quorum serves, whatever state the other members are in. Only that quorum and the links within it
 * heal. Every other fault stays until the check is over, because a restart or a reconnection would clear the very
 * states that could hang a real cluster.
 */
import { GrpcCode } from "../../src/proto/errors/index.js";
import { kvRpc, type ConfState } from "../../src/proto/index.js";
import type { SimulatedMember } from "./member.js";
import { callUnary } from "./streams.js";
import type { World } from "./world.js";

/** Time within which a member without disk space must stop serving what it has. */
const frozenMs = 10_000;
const measurementMs = 1500;
const pollMs = 200;

const isWorking = ({ up, availableBytes }: SimulatedMember): boolean => up && availableBytes > 0;

export class QuorumLiveness {
  readonly #world: World;
  readonly #quorum = new Set<SimulatedMember>();

  constructor(world: World) {
    this.#world = world;
  }

  async check(): Promise<void> {
    const world = this.#world;
    world.network.freeze();
    for (const member of world.members) member.freeze();
    this.#keepQuorum();
    await this.#expectWrites();
    const full = world.members.filter((member) => this.#lacksOnlySpace(member));
    if (full.length === 0) return;
    // Until they have measured their disks, they store what the quorum writes.
    const measuredMs = world.timeline.now + measurementMs;
    await world.expect("time passes", 2 * measurementMs, () => world.timeline.now >= measuredMs);
    await this.#expectWrites();
    for (const member of full) if (this.#lacksOnlySpace(member)) await this.#checkNotFrozen(member);
  }

  #expectWrites(): Promise<void> {
    return this.#world.expectWrites(
      "liveness: a healed quorum serves",
      (member, hasAnyServed) => this.#quorum.has(member) && (!hasAnyServed || this.#canFollow(member)),
    );
  }

  /** Heals more members whenever a membership change that was in flight has changed what a quorum is. */
  #keepQuorum(): void {
    const world = this.#world;
    if (world.healed) return;
    this.#healMajorities(world.checker.confStateAt(Infinity));
    // A change takes effect when it is applied. If no healed member knows that it is committed, the old voters decide.
    const running = [...this.#quorum].filter((member) => member.up && world.isActive(member));
    if (running.length > 0)
      this.#healMajorities(world.checker.confStateAt(Math.max(...running.map((each) => each.appliedIndex))));
    world.timeline.after(pollMs, () => this.#keepQuorum());
  }

  #healMajorities({ voters, votersOutgoing }: ConfState): void {
    const world = this.#world;
    for (const ids of [voters, votersOutgoing]) {
      const usable = world.members.filter((member) => ids.includes(member.id) && world.isActive(member));
      const others = usable.filter((member) => !this.#quorum.has(member));
      const missing = (ids.length >> 1) + 1 - (usable.length - others.length);
      if (missing <= 0) continue;
      const order = world.faultRandom.shuffled(others);
      // Usually, the members that are down or full stay so.
      if (!world.faultRandom.oneIn(4)) order.sort((a, b) => Number(isWorking(b)) - Number(isWorking(a)));
      for (const member of order.slice(0, missing)) this.#heal(member);
    }
  }

  #heal(member: SimulatedMember): void {
    for (const other of this.#quorum) this.#world.network.restore(member, other);
    this.#quorum.add(member);
    member.heal();
  }

  /**
   * A leader outside the quorum may keep a majority without this member. Only a relay helps then, and only if the link is
   * broken entirely, and the member needs no snapshot.
   */
  #canFollow(member: SimulatedMember): boolean {
    const { leader, network, scenario } = this.#world;
    const node = leader.process?.core?.raft.node;
    if (node === undefined || network.isIntact(member, leader)) return true;
    const needsSnapshot = node.progress().some(({ id, match }) => id === member.id && match < node.log.prevIndex);
    return scenario.relays === true && network.connectedSince(member, leader) === null && !needsSnapshot;
  }

  #lacksOnlySpace(member: SimulatedMember): boolean {
    const { network, leader } = this.#world;
    return (
      member.availableBytes === 0 &&
      member.runsFreely &&
      [leader, ...this.#quorum].every((other) => network.isIntact(member, other))
    );
  }

  /** Checks that the member's serializable reads either fail, or show what the quorum has written. */
  async #checkNotFrozen(member: SimulatedMember): Promise<void> {
    const world = this.#world;
    const { revision } = world.checker.oracle;
    const rpc = kvRpc.Range;
    const call = { rpc, message: rpc.encode({ key: Uint8Array.of(1), serializable: true }), timeoutMs: 1000 };
    let isFrozen = true;
    const read = (): void =>
      callUnary(world, member, call, ({ reply }) => {
        isFrozen = reply?.code === GrpcCode.OK && rpc.decode(reply.message).header!.revision < revision;
        if (isFrozen) world.timeline.after(pollMs, read);
      });
    read();
    await world.expect("a full member serves no frozen data", frozenMs, () => !isFrozen);
  }
}
