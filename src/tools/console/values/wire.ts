/** Splits a protobuf message into its fields, without a schema. */

export interface WireField {
  readonly number: number;
  /** A bigint for a varint or a fixed-width number, and bytes for everything else. */
  readonly value: bigint | Buffer;
}

/** Throws RangeError if the bytes are not a message. */
export function wireFields(bytes: Buffer): WireField[] {
  let at = 0;
  const varint = (): bigint => {
    let value = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      const byte = bytes.readUInt8(at++);
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return BigInt.asIntN(64, value);
    }
    throw new RangeError("a varint is too long");
  };
  const take = (length: number): Buffer => {
    if (length < 0 || at + length > bytes.length) throw new RangeError("a field is truncated");
    return bytes.subarray(at, (at += length));
  };
  const readers: Readonly<Record<number, () => bigint | Buffer>> = {
    0: varint,
    1: () => take(8).readBigInt64LE(),
    2: () => take(Number(varint())),
    5: () => BigInt(take(4).readInt32LE()),
  };
  const fields: WireField[] = [];
  while (at < bytes.length) {
    const tag = varint();
    const read = readers[Number(tag & 7n)];
    if (read === undefined || tag < 8n) throw new RangeError("a tag is invalid");
    fields.push({ number: Number(tag >> 3n), value: read() });
  }
  return fields;
}
