/**
 * Converts JSON scalars to protobuf values by protojson's rules, so that exactly the same inputs are accepted as in
 * etcd.
 */

const goSpace = "[\\t-\\r \\u0085\\u00a0\\u1680\\u2000-\\u200a\\u2028\\u2029\\u202f\\u205f\\u3000]";
const spaceAround = new RegExp(`^${goSpace}|${goSpace}$`);
const numberParts = /^(-?)(0|[1-9][0-9]*)(?:\.([0-9]+))?(?:[eE]([+-]?[0-9]*))?(?![-+._a-zA-Z0-9])/;

/** Bounds of the integer types. */
const bounds = {
  int32: [-(2n ** 31n), 2n ** 31n - 1n],
  uint32: [0n, 2n ** 32n - 1n],
  int64: [-(2n ** 63n), 2n ** 63n - 1n],
  uint64: [0n, 2n ** 64n - 1n],
} as const;
export type IntegerType = keyof typeof bounds;

/** Number of digits in the largest integer. etcd also rejects any exponent above it, even if the value would fit. */
const digitsMax = 20;

/** Parses a JSON number such as `1` or `1.50e2`. Returns undefined unless it is an integer within the type's range. */
export function integerOf(text: string, type: IntegerType): bigint | undefined {
  const match = numberParts.exec(text);
  // A bare "e" is an error only at the end of the text.
  if (match === null || (match[4] === "" && match[0] === text)) return undefined;
  const [, sign = "", whole = "", fraction = "", exponentText = ""] = match;
  const digits = whole + fraction;
  const start = digits.search(/[1-9]/);
  if (start === -1) return 0n;
  // An exponent that is only a sign is NaN.
  const exponent = Number(exponentText);
  if (!(exponent <= digitsMax)) return undefined;
  const point = whole.length + exponent;
  const length = point - start;
  if (length < 1 || length > digitsMax || /[1-9]/.test(digits.slice(point))) return undefined;
  const value = BigInt(sign + digits.slice(start, point).padEnd(length, "0"));
  const [min, max] = bounds[type];
  return value >= min && value <= max ? value : undefined;
}

/** Parses an integer given as a JSON string. The string must start with a number and have no surrounding whitespace. */
export function integerOfString(text: string, type: IntegerType): bigint | undefined {
  return spaceAround.test(text) ? undefined : integerOf(text, type);
}

/**
 * Decodes base64 as protojson does. The URL alphabet is used if one of its characters appears. Padding is expected if
 * the length is a multiple of four, and rejected otherwise. Line breaks are ignored.
 */
export function bytesOfBase64(text: string): Uint8Array | undefined {
  const isUrl = /[-_]/.test(text);
  const isPadded = text.length % 4 === 0;
  const packed = /[\r\n]/.test(text) ? text.replace(/[\r\n]/g, "") : text;
  const alphabet = isUrl ? /^[-_A-Za-z0-9]*(=*)$/ : /^[+/A-Za-z0-9]*(=*)$/;
  const match = alphabet.exec(packed);
  if (!match) return undefined;
  const padding = match[1]!.length;
  if (isPadded ? packed.length % 4 !== 0 || padding > 2 : padding > 0 || packed.length % 4 === 1) return undefined;
  return Buffer.from(packed, isUrl ? "base64url" : "base64");
}
