/** Generates random protobuf messages. Most are valid or nearly so, because parsers differ in the edge cases. */
import { type FieldDescriptor, type MessageDescriptor, writeVarint, writeVarint64 } from "../../src/proto/index.js";
import type { Prng } from "../support/index.js";

const boundaryValues = [
  0n,
  1n,
  2n,
  127n,
  128n,
  300n,
  2n ** 31n,
  2n ** 32n,
  2n ** 53n - 1n,
  2n ** 53n,
  2n ** 63n,
  -1n,
  -2n,
];

function varint(value: bigint): Buffer {
  const bytes = Buffer.alloc(10);
  return bytes.subarray(0, writeVarint64(value, bytes, 0));
}

function tag(number: number, type: number): Buffer {
  const bytes = Buffer.alloc(10);
  return bytes.subarray(0, writeVarint(number * 8 + type, bytes, 0));
}

function delimited(bytes: Buffer): Buffer {
  return Buffer.concat([varint(BigInt(bytes.length)), bytes]);
}

/** Returns a random varint, which is occasionally padded or too long. */
function randomVarint(prng: Prng): Buffer {
  const value = prng.oneIn(3) ? BigInt(prng.uint32()) << BigInt(prng.below(33)) : prng.pick(boundaryValues);
  const bytes = varint(value);
  if (!prng.oneIn(12)) return bytes;
  const padding = prng.between(1, 10);
  bytes[bytes.length - 1]! |= 0x80;
  return Buffer.concat([bytes, Buffer.alloc(padding, 0x80), Buffer.from([prng.pick([0, 0, 1, 2])])]);
}

function randomString(prng: Prng): Buffer {
  if (prng.oneIn(6)) return prng.bytes(prng.below(6));
  return Buffer.from(prng.pick(["", "a", "foo", "ключ", "\u{1f600}", "\ud7ff\ue000", "x".repeat(200)]));
}

function randomField(prng: Prng, field: FieldDescriptor, depth: number): Buffer {
  if (prng.oneIn(25)) return randomUnknownField(prng, field.number, 2);
  switch (field.type) {
    case "message":
      return Buffer.concat([tag(field.number, 2), delimited(randomMessage(prng, field.message!, depth - 1))]);
    case "bytes":
    case "string":
      return Buffer.concat([tag(field.number, 2), delimited(randomString(prng))]);
    default:
      if (field.repeated && prng.oneIn(2)) {
        const values = Array.from({ length: prng.below(4) }, () => randomVarint(prng));
        return Buffer.concat([tag(field.number, 2), delimited(Buffer.concat(values))]);
      }
      return Buffer.concat([tag(field.number, 0), randomVarint(prng)]);
  }
}

/** Returns a field of any wire type, including groups. */
function randomUnknownField(prng: Prng, number: number, depth: number): Buffer {
  const type = prng.pick([0, 1, 2, 3, 3, 5, 4, 6]);
  switch (type) {
    case 0:
      return Buffer.concat([tag(number, 0), randomVarint(prng)]);
    case 1:
      return Buffer.concat([tag(number, 1), prng.bytes(8)]);
    case 2:
      return Buffer.concat([tag(number, 2), delimited(prng.bytes(prng.below(5)))]);
    case 3: {
      const inner = Array.from({ length: prng.below(3) }, () =>
        depth > 0 ? randomUnknownField(prng, randomFieldNumber(prng), depth - 1) : Buffer.alloc(0),
      );
      const end = prng.oneIn(10) ? randomFieldNumber(prng) : number;
      return Buffer.concat([tag(number, 3), ...inner, tag(end, 4)]);
    }
    case 5:
      return Buffer.concat([tag(number, 5), prng.bytes(4)]);
    default:
      return prng.oneIn(4) ? tag(number, type) : Buffer.alloc(0);
  }
}

function randomFieldNumber(prng: Prng): number {
  return prng.pick([1, 2, 3, 14, 15, 16, 99, 2047, 2048, 19_000, 2 ** 29 - 1, 2 ** 29, 2 ** 28, 2 ** 31 - 1, 2 ** 31]);
}

/** Fields from this number on are etcd-ts extensions, which Go does not know. */
const firstExtension = 50_000;

/** Returns the encoding of a random message that is usually valid. */
export function randomMessage(prng: Prng, descriptor: MessageDescriptor, depth = 5): Buffer {
  const parts: Buffer[] = [];
  const count = depth > 0 ? prng.below(5) : 0;
  for (let i = 0; i < count && descriptor.fields.length > 0; i++) {
    if (prng.oneIn(15)) parts.push(randomUnknownField(prng, randomFieldNumber(prng), 3));
    const field = prng.pick(descriptor.fields.filter(({ number }) => number < firstExtension));
    parts.push(randomField(prng, field, depth));
    if (prng.oneIn(8)) parts.push(randomField(prng, field, depth));
  }
  return Buffer.concat(parts);
}

/** Returns a copy of `bytes` with a few bytes changed, removed or added. */
export function corrupted(prng: Prng, bytes: Buffer): Buffer {
  let changed = Buffer.from(bytes);
  for (let times = prng.between(1, 3); times > 0; times--) {
    const at = prng.below(changed.length + 1);
    const kind = prng.below(4);
    if (kind === 0 && at < changed.length) changed[at] = prng.below(256);
    else if (kind === 1) changed = changed.subarray(0, at);
    else if (kind === 2) changed = Buffer.concat([changed.subarray(0, at), changed.subarray(at + prng.below(3))]);
    else changed = Buffer.concat([changed.subarray(0, at), prng.bytes(prng.between(1, 3)), changed.subarray(at)]);
  }
  return changed;
}

/** Returns messages nested `levels` deep, cycling through the field numbers in `numbers`. */
export function nestedMessages(levels: number, numbers: readonly number[]): Buffer {
  const heads: Buffer[] = [];
  let length = 0;
  for (let i = 0; i < levels; i++) {
    const head = Buffer.concat([tag(numbers[i % numbers.length]!, 2), varint(BigInt(length))]);
    heads.push(head);
    length += head.length;
  }
  return Buffer.concat(heads.reverse());
}

export function nestedGroups(levels: number, number: number): Buffer {
  const start = Array.from({ length: levels }, () => tag(number, 3));
  const end = Array.from({ length: levels }, () => tag(number, 4));
  return Buffer.concat([...start, ...end]);
}
