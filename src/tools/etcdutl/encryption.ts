/** etcdutl's access to encrypted backups and their files. */
import { createReadStream, createWriteStream, mkdirSync } from "node:fs";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { plaintextOf, readKeyFile, type BackupKey } from "../../backup/index.js";
import { stringFlag, type Invocation, type Flags } from "../cli/index.js";

export const keyFlag = {
  "backup-encryption-key-file": stringFlag("File with the age keys of an encrypted backup"),
};

/** Returns the keys that `keyFlag` names, if any. Throws BackupKeyError. */
export async function keysOf({ flagSet }: Invocation<Flags>): Promise<readonly BackupKey[]> {
  const path = flagSet.values(keyFlag)["backup-encryption-key-file"];
  return path === "" ? [] : readKeyFile(path);
}

/** Decrypts an age file into `scratchDir`, and returns the new file's path. Throws BackupError. */
export async function decryptFile(path: string, scratchDir: string, keys: readonly BackupKey[]): Promise<string> {
  mkdirSync(scratchDir, { recursive: true, mode: 0o700 });
  const target = join(scratchDir, "decrypted");
  await pipeline(plaintextOf(createReadStream(path), { name: path, keys }), createWriteStream(target, { mode: 0o600 }));
  return target;
}
