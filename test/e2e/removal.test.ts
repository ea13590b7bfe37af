/**
 * Tests a member that applies its own removal. It logs etcd's messages and exits with 0, and does the same at every
 * later start, because its data is no longer usable. Normally a peer proposes the entry; here the test writes it to the
 * WAL.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { EntryBatch, EntryType } from "../../src/platform/base/index.js";
import { formatMember } from "../../src/state/membership/index.js";
import { decodeRaftConfChange, encodeRaftConfChange, type HardState } from "../../src/proto/index.js";
import { Wal } from "../../src/storage/wal/index.js";
import { Member, optionsWithFixedIds, ourCommand, temporaryDirOf, type MemberOptions } from "../support/index.js";

/** Another member, which is added first because a cluster never removes its last voter. */
const successor = { id: 0x77n, name: "heir", peerURLs: ["http://127.0.0.1:8"], clientURLs: [], isLearner: false };

/**
 * Appends two config changes to a stopped member's WAL: add another voter, then remove this member. Returns the
 * member's ID.
 */
async function writeRemoval(dir: string): Promise<bigint> {
  let resolveDurable: () => void = () => {};
  const durable = new Promise<void>((resolve) => (resolveDurable = resolve));
  const wal = await Wal.open({ dir, onDurable: () => resolveDurable(), onFatal: (error) => assert.fail(error) });
  let hardState: HardState = { term: 0, vote: 0n, commit: 0 };
  let lastIndex = 0;
  let self = 0n;
  await wal.replay({
    entriesRecord: (batch) => {
      if (batch.typeOf(batch.firstIndex) === EntryType.ConfChange)
        self = decodeRaftConfChange(batch.dataOf(batch.firstIndex)).nodeId!;
      lastIndex = batch.lastIndex;
    },
    hardStateRecord: (state) => (hardState = state),
    snapshotMark: () => {},
  });
  const changes = [
    encodeRaftConfChange({ id: 1n, nodeId: successor.id, context: formatMember(successor) }),
    encodeRaftConfChange({ id: 2n, type: 1, nodeId: self }),
  ];
  const batch = new EntryBatch({
    term: hardState.term,
    firstIndex: lastIndex + 1,
    types: new Uint8Array(2).fill(EntryType.ConfChange),
    ends: Uint32Array.of(changes[0]!.length, changes[0]!.length + changes[1]!.length),
    bytes: Buffer.concat(changes),
  });
  wal.append({ batches: [batch], hardState: { ...hardState, commit: batch.lastIndex }, token: 1 });
  await durable;
  await wal.close();
  return self;
}

/** Starts the member and waits for it to exit by itself. */
async function runUntilExit(options: MemberOptions): Promise<Member> {
  const member = Member.launch(options);
  await member.waitForLog('"server error"');
  assert.deepEqual(await member.exited, { code: 0, signal: null });
  return member;
}

test("a member that applies its own removal exits as etcd does, at every start", async (t) => {
  const dir = temporaryDirOf(t);
  const options = await optionsWithFixedIds(ourCommand(), join(dir, "data"));
  const before = Member.launch(options);
  await before.ready();
  await before.stop();
  const self = await writeRemoval(join(options.dataDir, "member", "wal"));
  for (let start = 0; start < 2; start++) {
    const member = await runUntilExit(options);
    const warned = member.log
      .map((line) => JSON.parse(line) as Record<string, unknown>)
      .filter(({ level, logger }) => level !== "info" && level !== "debug" && logger !== "raft")
      .map(({ level, msg, error }) => [level, msg, error]);
    const removed = "the member has been permanently removed from the cluster";
    assert.deepEqual(
      warned.filter(([, msg]) => !/direct I\/O|simple token|took too long/.test(String(msg))),
      [
        ["warn", "server error", removed],
        ["warn", "data-dir used by this member must be removed", undefined],
      ],
    );
    const isLogged = member.log.some((line) => line.includes('"removed member"') && line.includes(self.toString(16)));
    assert.equal(isLogged, start === 0, "applied once");
  }
});
