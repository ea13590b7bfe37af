/** Recognizes the encoding of a text file that a user has saved. PowerShell, for one, writes UTF-16. */

const encodingsByMark: Readonly<Record<string, string>> = { fffe: "utf-16le", feff: "utf-16be" };

/** Returns the label for `TextDecoder` of the file that starts with `head`: UTF-16 if it has such a byte order mark. */
export function encodingOf(head: Uint8Array, fallback = "utf-8"): string {
  return encodingsByMark[Buffer.from(head.subarray(0, 2)).toString("hex")] ?? fallback;
}
