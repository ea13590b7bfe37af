/** Formats numbers, sizes, durations and keys for display. */

export const numberText = (value: number): string => value.toLocaleString("en-US");

export const counted = (count: number, noun: string): string => `${numberText(count)} ${noun}${count === 1 ? "" : "s"}`;

export const compactText = (value: number): string =>
  value.toLocaleString("en-US", { notation: "compact", maximumSignificantDigits: 3 });

export const percentText = (share: number): string =>
  share > 0 && share < 0.005 ? "<1%" : `${Math.round(100 * share)}%`;

/** Uses decimal units, as etcdctl does. */
export function sizeText(bytes: number): string {
  const units = ["B", "kB", "MB", "GB", "TB"];
  const rounded = Number(bytes.toPrecision(3));
  const power = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, rounded)) / 3));
  return `${Number((rounded / 1000 ** power).toPrecision(3))} ${units[power]}`;
}

export function durationText(seconds: number): string {
  if (seconds < 120) return counted(Math.round(seconds), "second");
  if (seconds < 7200) return counted(Math.floor(seconds / 60), "minute");
  if (seconds < 172_800) return counted(Math.floor(seconds / 3600), "hour");
  const days = Math.floor(seconds / 86_400);
  return days < 730 ? counted(days, "day") : counted(Math.floor(days / 365), "year");
}

export const clockText = (timeMs: number): string => new Date(timeMs).toLocaleTimeString("en-GB");

/** Escapes invalid bytes and invisible characters, with which one key could look like another. */
export function keyText(key: string): string {
  return key.replace(/[\p{Cc}\p{Cf}\p{Surrogate}\p{Zl}\p{Zp}]/gu, (character) => {
    const code = character.codePointAt(0)!;
    const isByte = code < 0x80 || (code >= 0xdc80 && code <= 0xdcff);
    return isByte ? `\\x${(code & 0xff).toString(16).padStart(2, "0")}` : `\\u{${code.toString(16)}}`;
  });
}

/** Returns the text of a key or prefix relative to its parent. */
export const nameText = (name: string, parent: string): string => keyText(name.slice(parent.length) || name);

/** Returns the prefixes under which the tree shows a key, from "" to its parent. It groups keys as the server does. */
export function ancestorsOf(name: string, separator: string): string[] {
  const ancestors = [""];
  for (let length = 0; ;) {
    const at = name.indexOf(separator, length + 1);
    if (at === -1) return ancestors;
    length = at + separator.length;
    ancestors.push(name.slice(0, length));
  }
}
