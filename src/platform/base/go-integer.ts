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
