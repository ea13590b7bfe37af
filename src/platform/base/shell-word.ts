/** Quotes text for the commands that messages suggest. Users paste those, and keys and names can contain anything. */

/** Control characters, invalid UTF-8, and characters that break lines or reorder text. */
const unprintable = /[\p{Cc}\p{Bidi_Control}\u2028\u2029\ufffd]/u;

/** Returns one word of a command line for a shell such as Bash. */
export function shellWord(word: string | Uint8Array): string {
  const bytes = Buffer.from(word);
  const text = bytes.toString();
  if (/^[\w@%+=:,./-]+$/.test(text)) return text;
  if (!unprintable.test(text)) return `'${text.replaceAll("'", "'\\''")}'`;
  const escape = (char: string): string => `\\x${char.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return `$'${bytes
    .toString("latin1")
    .replace(/[\\']/g, "\\$&")
    .replace(/[^ -~]/g, escape)}'`;
}
