import assert from "node:assert/strict";
import { test } from "node:test";
import { message, ofKind } from "../../peer/messages.test-support.js";
import { MemberCore } from "../member/member-core.js";
import { MemberHarness } from "../member/member-harness.test-support.js";

/** One member of three, at startup. */
class Harness extends MemberHarness {
  /** The peers that are connected. */
  active: bigint[] = [];
  readonly lines: string[] = [];
  readonly core: MemberCore;

  constructor(flags: readonly string[] = []) {
    super(3, { flags });
    this.dependencies.network.activeSince = (id) => (this.active.includes(id) ? 1 : null);
    const info = (text: string): void => void (text.includes("election tick") && this.lines.push(text));
    this.core = new MemberCore({ ...this.dependencies, logger: { ...this.dependencies.logger, info } }, this.state);
    this.core.start();
  }

  ticksUntilCampaign(active = [2n, 3n]): number {
    this.active = active;
    this.sent.length = 0;
    let ticks = 0;
    for (; ofKind("voteRequest", this.sent).length === 0 && ticks < 100; ticks++) this.core.tick();
    return ticks;
  }
}

const disabled = ["--initial-election-tick-advance=false"];
const usualTicks = (): number => new Harness(disabled).ticksUntilCampaign();

test("--initial-election-tick-advance: skips all but two ticks of the election timeout once peers are connected", () => {
  const [usual, advanced] = [new Harness(disabled), new Harness()];
  const ticks = usual.ticksUntilCampaign();
  assert.ok(ticks >= 10 && ticks < 20, `${ticks} ticks`);
  advanced.now += 4999;
  assert.equal(advanced.ticksUntilCampaign(), ticks - 8);
  assert.ok(advanced.ticksUntilCampaign() >= 10, "only the first timeout is shortened");
  assert.deepEqual(usual.lines, ["skipping initial election tick advance"]);
  assert.deepEqual(advanced.lines, ["initialized peer connections; fast-forwarding election ticks"]);
});

test("waits for two connected peers, for at most five seconds", () => {
  assert.equal(new Harness().ticksUntilCampaign([2n]), usualTicks());
  const late = new Harness();
  late.now += 5000;
  assert.equal(late.ticksUntilCampaign(), usualTicks());
  const second = new Harness();
  second.active = [2n];
  second.core.tick();
  assert.equal(second.ticksUntilCampaign(), usualTicks() - 9);
});

test("skips no ticks once a leader has been heard", () => {
  const harness = new Harness();
  harness.core.receiveAll([message("heartbeat")]);
  assert.ok(harness.ticksUntilCampaign() >= 10);
  assert.deepEqual(harness.lines, []);
});
