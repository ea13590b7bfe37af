/** Tests the cases of the start decision that the simulation of hosts does not produce. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { makeConfig, parseUrls, type Config } from "../../platform/config/index.js";
import { urlsOf, type Member } from "../../state/membership/index.js";
import { initialMembers, planFoundingMember } from "./bootstrap.js";
import { decideStart, mayListenTo } from "./start-decision.js";
import { peersToAsk, type Directory, type MemberData, type PeerView, type StartFacts } from "./start-facts.js";

const defaults = {
  ...makeConfig(new Map()),
  initialCluster: "default=http://localhost:2380,b=http://b:1,c=http://c:1",
};
const { members: configured, self } = initialMembers(defaults);
const [, b, c] = configured as [Member, Member, Member];
const { clusterId } = planFoundingMember(configured, self);
const empty = { kind: "empty", isRejoining: false } as const;

function data(kind: MemberData["kind"], members = configured): MemberData {
  const rest = { removed: new Set<bigint>(), history: { identity: [], formerIdentity: [], segments: [] } };
  return { kind, memberId: self.id, clusterId, members, ...rest, wasForced: false, isDismissed: false };
}

function view(peer: Member, fields: Partial<PeerView> = {}): PeerView {
  const ids = { memberId: peer.id, clusterId, configuredId: clusterId, leaderId: peer.id, usedIds: [] };
  const aliases = new Map(configured.map((member) => [urlsOf(member), urlsOf(member)]));
  const rest = { isFounding: false, appliedIndex: 9, hasQuorum: true, clusterVersion: "3.7.0", history: null, aliases };
  return { peer, ...ids, members: configured, ...rest, ...fields };
}

/** Peers without a view are silent. */
function factsOf(directory: Directory, flags: Partial<Config>, ...views: PeerView[]): StartFacts {
  const responses = new Map(configured.map((peer) => [urlsOf(peer), views.find((each) => each.peer === peer) ?? null]));
  const config = { ...defaults, ...flags };
  return { config, configured, self, directory, phase: "starting", elapsedMs: 0, responses, rejoin: null };
}

function verdictOf(facts: StartFacts): string {
  const verdict = decideStart(facts);
  return "reason" in verdict ? `${verdict.kind}: ${verdict.reason}` : verdict.kind;
}

test("a member that has had data does not take an ID that is listed as unstarted", () => {
  const added = { ...self, id: 7n, name: "" };
  const decide = (memberId: bigint | null, members: readonly Member[]): string =>
    verdictOf(factsOf({ kind: "lost", memberId }, { rejoinAfterLoss: true }, view(b, { members })));
  const verdicts = [decide(null, configured), decide(7n, [added, b, c]), decide(self.id, [added, b, c])];
  assert.deepEqual(verdicts, ["rejoin", "rejoin", "join"]);
});

test("old data is set aside only when a quorum lists its successor", () => {
  const stale = view(b, { members: [{ ...self, id: 7n, name: "" }, b, c], hasQuorum: false });
  const facts = factsOf({ kind: "lost", memberId: self.id }, { rejoinAfterLoss: true }, stale);
  assert.match(verdictOf(facts), /^wait: .*no quorum/);
  assert.match(verdictOf({ ...facts, elapsedMs: 20_000 }), /^refuse: .*no quorum/);
});

test("with --wait-for-peers, only a quorum can tell that an added member has not run, unless two voters would know", () => {
  const added = { ...self, id: 7n, name: "" };
  const flags = { rejoinAfterLoss: true, waitForPeers: true };
  const decide = (members: readonly Member[], hasQuorum: boolean): string =>
    decideStart(factsOf(empty, flags, view(b, { members, hasQuorum }))).kind;
  const learner = { ...added, isLearner: true };
  assert.deepEqual([decide([added, b, c], false), decide([added, b, c], true)], ["wait", "join"]);
  assert.deepEqual([decide([learner, b, c], false), decide([learner, b, c], true)], ["wait", "join"]);
  assert.equal(decide([added, b], false), "join", "a cluster that grows to two voters has no quorum without it");
});

test("a stale --initial-cluster whose addresses belong to other clusters stops no member", () => {
  const foreign = (peer: Member): PeerView =>
    view(peer, { clusterId: 5n, configuredId: 5n, memberId: 6n, members: [{ ...peer, id: 6n }] });
  assert.equal(verdictOf(factsOf(empty, {}, foreign(b))), "found");
  assert.equal(verdictOf(factsOf(data("intact", [self]), {}, foreign(b), foreign(c))), "resume");
});

test("a member with data waits for no peer that it lists, and only briefly for the others", () => {
  const after = (elapsedMs: number, members: readonly Member[]): string =>
    verdictOf({ ...factsOf(data("intact", members), {}), responses: new Map(), elapsedMs });
  assert.deepEqual([after(0, configured), after(0, [self]), after(300, [self])], ["resume", "wait: ", "resume"]);
});

test("of two hosts that have run alone and start at once, each waits until it can know whether the other serves", () => {
  const decide = (url: string, members: readonly Member[], hasQuorum = false, hasHeardSelf = true): string[] => {
    const peer = { ...b, peerURLs: [url] };
    const rival = view(peer, { clusterId: 5n, members, hasQuorum });
    const facts = { ...factsOf(data("intact", [self]), {}, view(self, { members: [] })), configured: [self, peer, c] };
    const configuredId = planFoundingMember(facts.configured, self).clusterId;
    const responses = new Map([...facts.responses, [url, { ...rival, configuredId }]]);
    if (!hasHeardSelf) responses.delete(urlsOf(self));
    return [0, 300, 1000].map((elapsedMs) => decideStart({ ...facts, responses, elapsedMs }).kind);
  };
  assert.deepEqual(decide("http://a:1", []), ["wait", "wait", "resume"], "the lower URL goes first");
  assert.deepEqual(decide("http://z:1", []), ["wait", "resume", "resume"], "the other may have missed this process");
  assert.deepEqual(decide("http://z:1", [b]), ["wait", "wait", "resume"], "the other is electing its leader");
  assert.deepEqual(decide("http://z:1", [b], true), ["refuse", "refuse", "refuse"]);
  assert.deepEqual(decide("http://z:1", [b], true, false), ["wait", "wait", "resume"], "this process may be a copy");
});

test("--check-membership counts every successor that is yet to be added", () => {
  const decide = (vacancies: number): string =>
    verdictOf(factsOf({ ...data("intact", [self]), vacancies }, { checkMembership: true }));
  assert.match(decide(1), /^refuse: .*cluster of size 2, but this installation has size 3/);
  assert.equal(decide(2), "resume");
});

test("a host that has been added again, but is still configured as a founder, is told to join", () => {
  const added = view(b, { members: [{ ...self, id: 7n, name: "" }, b, c], usedIds: [self.id] });
  assert.match(
    verdictOf(factsOf(empty, {}, added)),
    /^refuse: .*expects a new member.*--initial-cluster-state=existing$/,
  );
});

test("a restored member does not start next to the old cluster with the same IDs", () => {
  const decide = (id: bigint): string =>
    verdictOf(factsOf(data("restored"), { rejoinAfterLoss: true }, view(b, { usedIds: [self.id], clusterId: id })));
  assert.match(decide(clusterId), /^refuse: .*Stop every old/);
  assert.equal(decide(5n), "resume");
});

test("a join is checked against the newest member list and the cluster version", () => {
  const join = (...views: PeerView[]): string =>
    verdictOf(factsOf(empty, { initialClusterState: "existing" }, ...views));
  const stale = { members: [b, c], hasQuorum: null };
  assert.deepEqual([join(view(b, stale)), join(view(b, stale), view(c))], ["wait: ", "join"]);
  assert.match(join(view(b, { members: [b, c] })), /^refuse: .*member count is unequal/);
  assert.match(join(view(b, { clusterVersion: "3.8.0" })), /^refuse: incompatible/);
  assert.match(join(), /^refuse: cannot fetch cluster info/);
});

test("a new member listens to a silent peer only if that is the leader of one that has responded", () => {
  const facts = (leaderId: bigint): StartFacts => ({
    ...factsOf(data("blank"), {}, view(b, { leaderId })),
    phase: "running",
  });
  assert.deepEqual([mayListenTo(facts(0n), b.id), mayListenTo(facts(0n), c.id)], [true, false]);
  assert.equal(mayListenTo(facts(c.id), c.id), true);
  assert.equal(mayListenTo(factsOf(data("blank", []), {}), c.id), false, "a member that has joined and restarted");
});

test("a founder that advertises other URLs than it has stored still asks the members that joined after it", () => {
  const stored = { ...self, peerURLs: ["http://a:1"] };
  const later = { ...c, id: 8n, peerURLs: ["http://d:1"] };
  const facts = factsOf(data("blank", [stored, b, c]), {}, view(b, { members: [stored, b, later] }));
  assert.ok(peersToAsk({ ...facts, phase: "running" }).includes(later));
});

test("the peers' cluster stops a member that advertises an alias, but not one whose cluster has other voters", () => {
  const advertised = { initialAdvertisePeerUrls: parseUrls("http://127.0.0.1:2380") };
  const [rival, own] = [view(b, { clusterId: 5n }), view(self, { members: [], hasQuorum: false })];
  const decide = (...members: Member[]): string => verdictOf(factsOf(data("intact", members), advertised, rival, own));
  assert.match(decide(self), /serves another cluster/);
  assert.equal(decide(self, { ...b, id: 8n, peerURLs: ["http://d:1"] }), "resume");
  const forced = { ...advertised, forceNewCluster: true };
  assert.match(verdictOf(factsOf(data("intact"), forced, view(b), own)), /a majority of the cluster is running/);
  assert.equal(verdictOf(factsOf({ ...data("intact"), wasForced: true }, forced, view(b), view(self))), "force");
});
