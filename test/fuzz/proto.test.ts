/**
 * Fuzzes our protobuf code against Go's parser: which inputs it accepts, the error message for those it rejects, and
 * the decoded values. An entry that an etcd member cannot parse would crash that member, so agreement is a safety
 * requirement.
 */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import * as proto from "../../src/proto/index.js";
import { chooseSeed, Prng } from "../support/index.js";
import { Oracle } from "./oracle.js";
import { corrupted, nestedGroups, nestedMessages, randomMessage } from "./proto-cases.js";

const oracle = await Oracle.start();
after(() => oracle?.stop());
const needsGo = { skip: oracle ? false : "Go is not installed" };
const rounds = Number(process.env["FUZZ_ROUNDS"] ?? 20_000);

interface Codec {
  readonly name: string;
  readonly descriptor: proto.MessageDescriptor;
  readonly decode: (bytes: Uint8Array) => unknown;
  readonly encode: (message: unknown) => Uint8Array;
}

/** The protobuf packages that the oracle links. */
const packages = /^(etcdserverpb|mvccpb|authpb|membershippb|raftpb)\./;
const exported = proto as unknown as Record<string, unknown>;
const codecs: readonly Codec[] = Object.keys(exported)
  .filter((key) => key.startsWith("decode"))
  .map((key) => {
    const name = key.slice("decode".length);
    const descriptor = exported[`${name}Descriptor`] as proto.MessageDescriptor;
    const decode = exported[key] as Codec["decode"];
    return { name: descriptor.name, descriptor, decode, encode: exported[`encode${name}`] as Codec["encode"] };
  })
  // A stored user is never part of an entry. Its roles may be invalid UTF-8, which etcd accepted before 3.7.
  .filter(({ name }) => packages.test(name) && name !== "authpb.User");
/** Deeply nested and frequently used message types, which are chosen more often than the others. */
const preferredCodecs = codecs.filter(({ name }) =>
  /Txn|Internal|raftpb.Message|RangeRequest|PutRequest|Watch/.test(name),
);

async function compareWithGo(codec: Codec, bytes: Buffer, label: string): Promise<boolean> {
  const verdict = await oracle!.query("p", codec.name, bytes);
  const text = proto.validate(codec.descriptor, bytes);
  const context = `${label}: ${codec.name} ${bytes.toString("hex").slice(0, 400)}`;
  if (!verdict.accepted) {
    assert.equal(text, verdict.text, context);
    assert.throws(() => codec.decode(bytes), proto.ProtoError, context);
    return false;
  }
  assert.equal(text, undefined, context);
  const message = codec.decode(new Uint8Array(bytes));
  const written = codec.encode(message);
  // Our decoder saturates out-of-range numbers, so our encoding may differ from Go's. In that case Go's must decode to
  // the same message.
  if (!verdict.bytes.equals(written)) assert.deepEqual(codec.decode(new Uint8Array(verdict.bytes)), message, context);
  assert.deepEqual(codec.decode(written), message, context);
  return true;
}

test("random messages are accepted, rejected and decoded as in Go", needsGo, async (t) => {
  assert.ok(codecs.length > 100, `${codecs.length} messages`);
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  let accepted = 0;
  for (let round = 0; round < rounds; round += 100) {
    const comparisons = Array.from({ length: 100 }, (_, i) => {
      const codec = prng.oneIn(2) ? prng.pick(preferredCodecs) : prng.pick(codecs);
      const generated = randomMessage(prng, codec.descriptor);
      const bytes = prng.oneIn(3) ? corrupted(prng, generated) : generated;
      return compareWithGo(codec, bytes, `SEED=${seed} round ${round + i}`);
    });
    for (const one of await Promise.all(comparisons)) if (one) accepted++;
  }
  assert.ok(accepted > rounds / 4 && accepted < rounds, `${accepted} of ${rounds} accepted`);
});

test("nesting depth limits match Go's", needsGo, async () => {
  const txn = codecs.find(({ name }) => name === "etcdserverpb.TxnRequest")!;
  const put = codecs.find(({ name }) => name === "etcdserverpb.PutRequest")!;
  for (const levels of [9_998, 9_999, 10_000, 10_001]) {
    const verdict = await oracle!.query("p", txn.name, nestedMessages(levels, [4, 2]));
    const ours = proto.validate(txn.descriptor, nestedMessages(levels, [4, 2]));
    assert.equal(ours, verdict.accepted ? undefined : verdict.text, `${levels} messages`);
    const groups = nestedGroups(levels, 99);
    const groupVerdict = await oracle!.query("p", put.name, groups);
    assert.equal(proto.validate(put.descriptor, groups), groupVerdict.accepted ? undefined : groupVerdict.text);
  }
  for (const levels of [10_002, 20_000]) {
    const verdict = await oracle!.query("p", put.name, nestedGroups(levels, 99));
    assert.equal(verdict.accepted, false);
    assert.equal(proto.validate(put.descriptor, nestedGroups(levels, 99)), verdict.accepted ? undefined : verdict.text);
  }
});

test("the in-place request readers agree with the decoders", async (t) => {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  const [put, range, deleteRange] = [new proto.PutFields(), new proto.RangeFields(), new proto.DeleteRangeFields()];
  const part = (bytes: Uint8Array, start: number, end: number): string =>
    Buffer.from(bytes).toString("hex", start, end);
  for (let round = 0; round < rounds; round++) {
    const generated = randomMessage(prng, [proto.PutRequestDescriptor, proto.RangeRequestDescriptor][round % 2]!);
    const message = prng.oneIn(3) ? corrupted(prng, generated) : generated;
    const bytes = Buffer.concat([Buffer.alloc(2), message, Buffer.alloc(2)]);
    const [start, end] = [2, 2 + message.length];
    const context = `SEED=${seed} round ${round}: ${message.toString("hex")}`;
    assert.equal(
      parses(put, bytes, start, end),
      !proto.validate(proto.PutRequestDescriptor, bytes, start, end),
      context,
    );
    if (parses(put, bytes, start, end)) {
      const expected = proto.decodePutRequest(bytes, start, end);
      assert.equal(part(bytes, put.keyStart, put.keyEnd), hex(expected.key), context);
      assert.equal(part(bytes, put.valueStart, put.valueEnd), hex(expected.value), context);
      const { leaseLow, leaseHigh, prevKv, ignoreValue, ignoreLease } = put;
      const lease = BigInt.asIntN(64, (BigInt(leaseHigh) << 32n) | BigInt(leaseLow));
      assert.deepEqual({ lease, prevKv, ignoreValue, ignoreLease }, omit(expected, ["key", "value"]), context);
    }
    assert.equal(
      parses(range, bytes, start, end),
      !proto.validate(proto.RangeRequestDescriptor, bytes, start, end),
      context,
    );
    if (parses(range, bytes, start, end)) {
      const expected = proto.decodeRangeRequest(bytes, start, end);
      assert.equal(part(bytes, range.keyStart, range.keyEnd), hex(expected.key), context);
      assert.equal(part(bytes, range.endStart, range.endEnd), hex(expected.rangeEnd), context);
      for (const [name, value] of Object.entries(omit(expected, ["key", "rangeEnd"]))) {
        assert.equal(range[name as "limit"], value, `${context} ${name}`);
      }
    }
    const isDelete = parses(deleteRange, bytes, start, end);
    assert.equal(isDelete, !proto.validate(proto.DeleteRangeRequestDescriptor, bytes, start, end), context);
    if (isDelete) {
      const expected = proto.decodeDeleteRangeRequest(bytes, start, end);
      assert.equal(part(bytes, deleteRange.keyStart, deleteRange.keyEnd), hex(expected.key), context);
      assert.equal(part(bytes, deleteRange.endStart, deleteRange.endEnd), hex(expected.rangeEnd), context);
      assert.equal(deleteRange.prevKv, expected.prevKv, context);
    }
  }
});

function parses(
  fields: proto.PutFields | proto.RangeFields | proto.DeleteRangeFields,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  try {
    fields.read(bytes, start, end);
    return true;
  } catch (error) {
    assert.ok(error instanceof proto.ProtoError);
    return false;
  }
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}

function omit(message: object, without: readonly string[]): Record<string, unknown> {
  return Object.fromEntries(Object.entries(message).filter(([name]) => !without.includes(name)));
}
