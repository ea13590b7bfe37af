/** Parses durations and integers like Go's time.ParseDuration and strconv.ParseInt. */
const unitsMs: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  μs: 1e-3,
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
};

/** Parses a Go duration, such as "1h15m30.5s", into milliseconds. Returns undefined if it is invalid. */
export function parseGoDuration(value: string): number | undefined {
  const body = value.replace(/^[+-]/, "");
  if (body === "0") return 0;
  if (!/^((\d+\.?\d*|\.\d+)(ns|us|µs|μs|ms|s|m|h))+$/.test(body)) return undefined;
  let ms = 0;
  for (const [, count, unit] of body.matchAll(/(\d+\.?\d*|\.\d+)(ns|us|µs|μs|ms|s|m|h)/g))
    ms += Number(count) * unitsMs[unit!]!;
  return value.startsWith("-") ? -ms : ms;
}

/**
 * Parses a Go integer literal: decimal, 0x…, 0o… or 0…, or 0b…, with optional underscores between digits. Returns
 * undefined if it is invalid.
 */
export function parseGoInteger(value: string): bigint | undefined {
  const match = /^([+-]?)(0x|0o|0b|0(?=[0-7_]))?(_?[0-9a-f]+(?:_[0-9a-f]+)*)$/i.exec(value);
  if (match === null) return undefined;
  const [, sign, prefix, digits] = match;
  const radix = prefix === undefined ? "" : prefix === "0" ? "0o" : prefix.toLowerCase();
  if (radix === "" && (digits!.startsWith("_") || /^0./.test(digits!))) return undefined;
  try {
    const magnitude = BigInt(`${radix}${digits!.replaceAll("_", "")}`);
    return sign === "-" ? -magnitude : magnitude;
  } catch {
    return undefined;
  }
}

/** Converts a 64-bit integer to a number, saturated to ±(2^53 − 1). */
export function clampToSafeInteger(value: bigint): number {
  return Math.max(Number.MIN_SAFE_INTEGER, Math.min(Number(value), Number.MAX_SAFE_INTEGER));
}
