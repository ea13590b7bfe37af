/** The backup encryption key file: age identities, one per line, as `age-keygen` writes them. */
import { readFile } from "node:fs/promises";
import { encodingOf } from "../platform/base/index.js";
import { BackupKeyError } from "./store-errors.js";

/** Maximum number of keys. Each key adds a key exchange to every file that is written. */
const keysMax = 16;

export interface BackupKey {
  /** The secret key, `AGE-SECRET-KEY-1…`. */
  readonly identity: string;
  /** Its public key, `age1…`. */
  readonly recipient: string;
}

/** Returns at least one key. Throws BackupKeyError, whose message never quotes the file's content. */
export async function readKeyFile(path: string): Promise<BackupKey[]> {
  const bytes = await readFile(path).catch((error: Error) => {
    throw new BackupKeyError(`cannot read the backup encryption key file ${path}: ${error.message}`);
  });
  const invalid = (reason: string): BackupKeyError =>
    new BackupKeyError(`invalid backup encryption key file ${path}: ${reason}`);
  const { identityToRecipient } = await import("age-encryption");
  // `stream` drops an incomplete last character, such as a newline that another tool has appended to UTF-16.
  const text = new TextDecoder(encodingOf(bytes)).decode(bytes, { stream: true });
  const keys: BackupKey[] = [];
  for (const [i, line] of text.split(/\r\n|\r|\n/).entries()) {
    const identity = line.trim();
    if (identity === "" || identity.startsWith("#")) continue;
    if (keys.length === keysMax) throw invalid(`it has more than ${keysMax} keys`);
    const recipient = await identityToRecipient(identity).catch(() => null);
    if (recipient === null) throw invalid(`line ${i + 1} ${diagnose(identity)}`);
    keys.push({ identity, recipient });
  }
  if (keys.length === 0) throw invalid("it contains no key; create one with age-keygen");
  return keys;
}

function diagnose(line: string): string {
  if (line.startsWith("AGE-SECRET-KEY-")) return "is a truncated or mistyped key";
  if (line.startsWith("age1")) return "is a public key, but the secret key (AGE-SECRET-KEY-1...) is required";
  return "is not an age secret key (AGE-SECRET-KEY-1...); create one with age-keygen";
}
