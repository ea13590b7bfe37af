/** Tests that resent proposals are accepted at most once, whatever the network and the processes do. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType, SeededPrng } from "../platform/base/index.js";
import { message } from "./messages.test-support.js";
import type { Heartbeat, Proposal } from "../raft/index.js";
import { ProposalFilter, ProposalSender } from "./numbered-proposals.js";

const timeoutMs = 7000;

function proposal(id: number): Proposal {
  const data = Buffer.from(String(id));
  const entries = [EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data })];
  return message("proposal", { from: 2n, to: 1n, entries });
}

const idOf = ({ entries }: Proposal): number => Number(Buffer.from(entries[0]!.bytes).toString());
const heartbeat = (term: number): Heartbeat => message("heartbeat", { from: 1n, to: 2n, term });

function deliver(sender: ProposalSender, each: Heartbeat, nowMs = 0): void {
  sender.noteTerm(each.term);
  sender.noteHeartbeat(each, nowMs);
}

function connected(): [ProposalSender, ProposalFilter] {
  const [sender, filter] = [new ProposalSender(timeoutMs), new ProposalFilter(11)];
  deliver(sender, filter.confirmIn(heartbeat(1), false));
  return [sender, filter];
}

test("a follower retains proposals until the leader confirms them, and the leader accepts them in any order", () => {
  const [sender, filter] = connected();
  const sent = [1, 2, 3].map((id) => sender.number(proposal(id), 0));
  assert.deepEqual([filter.accept(sent[0]!), filter.accept(sent[2]!)], [proposal(1), proposal(3)]);
  deliver(sender, filter.confirmIn(heartbeat(1), false));
  assert.deepEqual(
    sender.unconfirmed.map((each) => filter.accept(each)),
    [proposal(2), null],
  );
  deliver(sender, filter.confirmIn(heartbeat(1), false));
  assert.deepEqual(sender.unconfirmed, []);
});

test("a lost proposal is abandoned after the request timeout, and does not delay later confirmations", () => {
  const [sender, filter] = connected();
  const lost = sender.number(proposal(1), 0);
  deliver(sender, filter.confirmIn(heartbeat(1), false), timeoutMs + 1);
  assert.deepEqual(filter.accept(sender.number(proposal(2), timeoutMs + 1)), proposal(2));
  deliver(sender, filter.confirmIn(heartbeat(1), false), timeoutMs + 2);
  assert.deepEqual([sender.unconfirmed, filter.accept(lost)], [[], null]);
});

test("proposals are not numbered for an etcd leader, or before a new leader's first heartbeat", () => {
  const [sender] = connected();
  sender.noteTerm(2);
  assert.deepEqual(sender.number(proposal(1), 0), proposal(1));
  deliver(sender, heartbeat(2));
  assert.deepEqual([sender.number(proposal(2), 0), sender.unconfirmed], [proposal(2), []]);
});

test("a leader that has restarted accepts new proposals as soon as it has reconnected", () => {
  const [sender] = connected();
  const earlier = sender.number(proposal(1), 0);
  const restarted = new ProposalFilter(12);
  sender.noteReconnect();
  assert.deepEqual(restarted.accept(sender.number(proposal(2), 0)), proposal(2));
  assert.deepEqual([sender.unconfirmed, restarted.accept(earlier)], [[earlier], null]);
});

test("after a reconnection, a heartbeat makes proposals resendable again", () => {
  const [sender, filter] = connected();
  const earlier = sender.number(proposal(1), 0);
  sender.noteReconnect();
  deliver(sender, filter.confirmIn(heartbeat(1), false));
  const later = sender.number(proposal(2), 0);
  assert.deepEqual(sender.unconfirmed, [earlier, later]);
});

test("the proposals of a restarted follower are not mistaken for those of its previous run", () => {
  const [sender, filter] = connected();
  for (let id = 0; id < 5; id++) {
    const sent = sender.number(proposal(id), 0);
    if (id !== 1) filter.accept(sent);
  }
  const restarted = new ProposalSender(timeoutMs);
  deliver(restarted, filter.confirmIn(heartbeat(1), false));
  for (let id = 5; id < 10; id++) assert.deepEqual(filter.accept(restarted.number(proposal(id), 0)), proposal(id));
});

test("a restarted follower recovers from an outdated first heartbeat", () => {
  const [sender, filter] = connected();
  const outdated = filter.confirmIn(heartbeat(1), false);
  for (let id = 0; id < 5; id++) filter.accept(sender.number(proposal(id), 0));
  const restarted = new ProposalSender(timeoutMs);
  deliver(restarted, outdated);
  deliver(restarted, filter.confirmIn(heartbeat(1), false));
  assert.deepEqual(filter.accept(restarted.number(proposal(5), 0)), proposal(5));
});

test("no proposal is accepted twice under random loss, delay, duplication and restarts", () => {
  const prng = new SeededPrng(1);
  let [sender, filter] = connected();
  let [term, duplicates] = [1, 0];
  const inFlight: (Heartbeat | Proposal)[] = [];
  const accepted = new Set<number>();
  for (let step = 0; step < 100_000; step++) {
    const action = prng.uint32() % 200;
    if (action === 0) sender = new ProposalSender(timeoutMs);
    else if (action === 1) filter = new ProposalFilter(100 + ++term);
    else if (action === 2) sender.noteReconnect();
    else if (action < 6) inFlight.push(...sender.unconfirmed);
    else if (action < 25) inFlight.push(filter.confirmIn(heartbeat(term), false));
    else if (action < 65) inFlight.push(sender.number(proposal(step), step));
    else if (inFlight.length > 0) {
      const each = inFlight.splice(prng.uint32() % inFlight.length, 1)[0]!;
      if (each.kind === "heartbeat") deliver(sender, each, step);
      else if (action < 80) continue;
      else if (filter.accept(each) === null) duplicates += Number(accepted.has(idOf(each)));
      else assert.notEqual(accepted.size, accepted.add(idOf(each)).size, `step ${step}`);
    }
  }
  assert.ok(accepted.size > 10_000 && duplicates > 1000, `${accepted.size} accepted, ${duplicates} duplicates`);
});
