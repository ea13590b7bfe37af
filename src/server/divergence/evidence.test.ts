/** Tests the rules by which a member compares itself with its peers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Segment } from "../../backup/index.js";
import { decodeClaim, encodeClaim, type Claim } from "./claim.js";
import { formerIdsMax } from "./history-file.js";
import { chooseIdentity, claimedSegments, compareHistories } from "./history.js";
import { PeerEvidence, standingAmong } from "./peer-evidence.js";
import { compareSamples, parseSamples } from "./samples.js";

const requests = (term: number, firstIndex: number, digest: string): Segment => ({
  kind: "request",
  term,
  firstIndex,
  lastIndex: firstIndex + 9,
  digest,
});

const claimOf = (fields: Partial<Claim> = {}): Claim => ({
  memberId: "1",
  clusterId: "9",
  runId: "run",
  directoryId: "a",
  identity: [],
  formerIdentity: [],
  segments: [],
  startIndex: 0,
  lastIndex: 50,
  leaderId: "",
  rejected: [],
  isQuarantined: false,
  ...fields,
});

function peerOf(index: number, difference: string | null, claim = claimOf()): PeerEvidence {
  const peer = new PeerEvidence();
  peer.setClaim(claim);
  peer.record({ index, difference, names: ["checksum"] });
  return peer;
}

test("logs decide whether two histories are the same, and identities decide where logs do not overlap", () => {
  const own = { identity: ["a", "b"], formerIdentity: [], segments: [requests(2, 5, "x")] };
  const compare = (identity: string[], segment: Segment): string =>
    compareHistories(own, { identity, formerIdentity: [], segments: [segment] });
  assert.equal(compare(["a", "b"], requests(2, 5, "y")), "different");
  assert.equal(compare(["c", "d"], requests(2, 5, "x")), "same");
  assert.equal(compare(["b", "c"], requests(7, 900, "z")), "same");
  assert.equal(compare(["c", "d"], requests(7, 900, "z")), "unrelated");
  assert.equal(compare([], requests(7, 900, "z")), "unknown");
});

test("a former identity excludes no peer, and admits one only if this member has a record of its last entry", () => {
  const adopted = { identity: [], formerIdentity: ["x"], segments: [requests(2, 5, "p"), requests(7, 900, "q")] };
  assert.equal(
    compareHistories(adopted, { identity: ["y"], formerIdentity: [], segments: [requests(8, 950, "r")] }),
    "unknown",
  );
  const identified = { ...adopted, identity: ["y"] };
  const returning = { identity: ["x"], formerIdentity: [], segments: [{ ...requests(2, 8, "s"), lastIndex: 12 }] };
  assert.equal(compareHistories(identified, returning), "same");
  assert.equal(compareHistories(returning, identified), "same");
  const unseen = { identity: ["x"], formerIdentity: [], segments: [requests(2, 5, "p"), requests(3, 15, "t")] };
  assert.equal(compareHistories(identified, unseen), "unrelated");
});

test("a returning member recognizes a peer whose log begins within one of its terms, after many elections", () => {
  const returning = { identity: ["x"], formerIdentity: [], segments: [requests(2, 5, "p"), requests(3, 15, "q")] };
  const later = Array.from({ length: 9 }, (_, i) => requests(4 + i, 25 + 10 * i, `r${i}`));
  const segments = claimedSegments([{ ...requests(2, 8, "s"), lastIndex: 14 }, requests(3, 15, "q"), ...later]);
  assert.equal(compareHistories(returning, { identity: ["y"], formerIdentity: [], segments }), "same");
});

test("a peer is admitted once it has this member's identity, unless its log has contradicted this member's", () => {
  const own = claimOf({ identity: ["y"], formerIdentity: [], segments: [requests(2, 5, "p")] });
  const exclusions = (first: Partial<Claim>): boolean[] => {
    const peer = new PeerEvidence();
    return [first, { identity: ["y"] }].map((fields) => {
      peer.setClaim(claimOf(fields));
      peer.compareClaims(own);
      return peer.isExcluded;
    });
  };
  assert.deepEqual(exclusions({ identity: ["x"] }), [true, false]);
  assert.deepEqual(exclusions({ segments: [requests(2, 5, "q")] }), [true, true]);
});

test("an old request in common does not admit an adopted peer that is ahead of the running cluster", () => {
  const segments = [requests(2, 5, "p")];
  const peer = peerOf(0, null, claimOf({ memberId: "3", segments, startIndex: 80 }));
  peer.compareClaims(claimOf({ identity: ["y"], formerIdentity: [], segments, leaderId: "2" }));
  assert.ok(peer.isExcluded);
});

test("an identity needs a quorum, and none is formed next to an existing one", () => {
  const member = (directoryId: string, fields = {}) => ({
    directoryId,
    identity: [],
    isVoter: true,
    sharesLog: true,
    ...fields,
  });
  assert.deepEqual(chooseIdentity([member("a"), member("b")], 2), ["a", "b"]);
  assert.equal(
    chooseIdentity([member("a"), member("b", { isVoter: false }), member("c", { sharesLog: false })], 2),
    null,
  );
  assert.deepEqual(chooseIdentity([member("a"), member("b"), member("c", { identity: ["x"] })], 2), ["x"]);
  assert.equal(chooseIdentity([member("a"), member("b"), member("c", { identity: ["x"], sharesLog: false })], 2), null);
});

test("the claim of a long history fits in a proxy's header buffer", () => {
  const segments = claimedSegments(
    Array.from({ length: 1024 }, (_, i) => requests(i + 2, 1e12 + 10 * i, "f".repeat(32))),
  );
  const ids = (length: number): string[] => Array.from({ length }, () => "f".repeat(32));
  const claim = claimOf({ segments, identity: ids(7), formerIdentity: ids(formerIdsMax) });
  assert.ok(encodeClaim(claim).length < 2500);
  assert.deepEqual(decodeClaim(encodeClaim(claim)), claim);
});

test("malformed claims and samples are ignored", () => {
  for (const text of ["", "!", btoa("null"), btoa("[]")]) assert.equal(decodeClaim(text), null);
  for (const name of Object.keys(claimOf()))
    for (const value of [undefined, null, {}, [null], 0.5])
      assert.equal(decodeClaim(encodeClaim(claimOf({ [name]: value }))), null, name);
  for (const formerIdentity of [null, "x", [null]])
    assert.equal(decodeClaim(btoa(JSON.stringify({ ...claimOf(), formerIdentity }))), null);
  assert.deepEqual(parseSamples([null, 1, {}, { index: 1, written: 1, state: { keys: "1" } }]), []);
});

test("different writes are detected while a compaction makes the checksums incomparable", () => {
  const own = [
    { index: 8, state: { keys: 1, checksum: 5 }, written: 100 },
    { index: 12, state: { keys: 1, checksum: 6 }, written: 130 },
  ];
  const peer = (written: number) => [
    { index: 8, state: { keys: 1 }, written: 500 },
    { index: 12, state: { keys: 1 }, written },
  ];
  assert.deepEqual(compareSamples(own, peer(530)), { index: 12, difference: null, names: ["keys"] });
  assert.match(compareSamples(own, peer(531))!.difference!, /recent writes/);
  assert.equal(compareSamples(own, []), null);
});

test("a member is confirmed only by a quorum that agrees at or after the difference", () => {
  const differs = peerOf(20, "keys");
  assert.equal(standingAmong([], 2, true), "consistent");
  assert.equal(standingAmong([differs, peerOf(20, null)], 2, true), "consistent");
  assert.equal(standingAmong([differs, peerOf(19, null)], 2, true), "disputed");
  assert.equal(standingAmong([differs, peerOf(20, null)], 2, false), "disputed");
  assert.equal(standingAmong([differs, differs], 2, true), "outvoted");
  assert.equal(standingAmong([peerOf(20, "keys", claimOf({ isQuarantined: true }))], 2, true), "consistent");
});

test("a returning member is outvoted by a quorum that went on without its entries, but not by one that waits for it", () => {
  const standing = (...claims: Partial<Claim>[]): string => {
    const peers = claims.map((claim) => peerOf(0, null, claimOf(claim)));
    for (const peer of peers) peer.compareClaims(claimOf({ memberId: "3", startIndex: 80 }));
    return standingAmong(peers, 2, true);
  };
  assert.equal(standing({ leaderId: "2" }, { leaderId: "2" }), "outvoted");
  assert.equal(standing({ leaderId: "2" }, { leaderId: "2", lastIndex: 80 }), "consistent");
  assert.equal(standing({}, {}), "consistent");
  assert.equal(standing({ leaderId: "3" }, { leaderId: "3" }), "consistent");
});

test("a difference outlasts a restart, and only the value that differed can settle or end it", () => {
  const [differs, compacting] = [peerOf(20, "checksum"), peerOf(10, null)];
  differs.setClaim(claimOf({ runId: "next" }));
  for (const peer of [differs, compacting]) peer.record({ index: 30, difference: null, names: ["keys"] });
  assert.equal(standingAmong([differs, compacting], 2, true), "disputed");
  differs.record({ index: 40, difference: null, names: ["keys", "checksum"] });
  assert.equal(standingAmong([differs, compacting], 2, true), "consistent");
});

test("a quarantined member does not help to outvote another", () => {
  assert.equal(
    standingAmong([peerOf(20, "keys", claimOf({ isQuarantined: true })), peerOf(30, "keys")], 2, true),
    "disputed",
  );
});

test("a new sole voter forms no identity before its learner has reported", () => {
  const self = { identity: [], directoryId: "new", isVoter: true, sharesLog: true };
  assert.equal(chooseIdentity([self], 1, true), null);
  assert.deepEqual(chooseIdentity([self, { ...self, identity: ["old"], isVoter: false }], 1, true), ["old"]);
});
