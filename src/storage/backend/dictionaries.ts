/**
 * Compression dictionaries, stored in the `checks` database and numbered from 1. Each compressed record refers to its
 * dictionary, so a stored dictionary never changes during the lifetime of the environment.
 */
import type { Database } from "lmdb";
import { registerDictionary } from "../../platform/native/index.js";
import { checksDatabase, checksumBytes, checkStored, corruptEntryError, keyText } from "./checks.js";
import { withStoreErrors } from "./lmdb-native.js";

const keyPrefix = "dictionary ";
const numberDigits = 4;

export function dictionaryKey(number: number): Uint8Array {
  return Buffer.from(keyPrefix + String(number).padStart(numberDigits, "0"), "latin1");
}

export const isDictionaryKey = (key: Uint8Array): boolean => Buffer.from(key).toString("latin1").startsWith(keyPrefix);

export interface Dictionary {
  readonly number: number;
  readonly bytes: Uint8Array;
}

/**
 * Reads all dictionaries and registers them for this process, which is required before any thread reads a compressed
 * record. Returns the newest one, or null if there is none.
 */
export function loadDictionaries(checks: Database<Uint8Array, Uint8Array>): Dictionary | null {
  let newest: Dictionary | null = null;
  for (const { key, value: stored } of withStoreErrors(() => [...checks.getRange({})])) {
    const text = Buffer.from(key).toString("latin1");
    if (!isDictionaryKey(key)) continue;
    checkStored(checksDatabase, key, stored, stored.length);
    const bytes = Uint8Array.from(stored.subarray(0, stored.length - checksumBytes));
    if (!registerDictionary(bytes)) throw corruptEntryError(checksDatabase, `the entry ${keyText(key)}`);
    newest = { number: Number(text.slice(keyPrefix.length)), bytes };
  }
  return newest;
}
