/** Rules for naming a group of keys by a prefix. Keys are latin1 strings, with one character per byte. */

export const bytesOfLatin1 = (key: string): Buffer => Buffer.from(key, "latin1");

/** Returns the length of the longest prefix that two keys share. */
export function sharedLength(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return length;
}

/** Removes the leading digits of a counter, a time or a binary number, which the next keys will not share for long. */
export const withoutCounter = (prefix: string): string =>
  prefix.replace(/(\d{4}-\d\d[\d:.T-]*|\d[\da-f]*|\0[^]{0,7})$/, "");

/** Returns whether a prefix can set some keys apart from others. */
export const isSpecific = (prefix: string): boolean => prefix !== "" && prefix !== "/";
