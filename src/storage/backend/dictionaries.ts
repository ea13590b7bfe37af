/**
 * The dictionaries of compressed records: entries of the database `checks`, numbered from 1. Records name theirs, so one
 * that is stored stays as it is for as long as its environment.
 */
import type { Database } from "lmdb";
import { registerDictionary } from "../../platform/native/index.js";
import { checksDatabase, checksumBytes, checkStored, corruptEntryError, keyText } from "./checks.js";

const keyPrefix = "dictionary ";
const numberDigits = 4;

export function dictionaryKey(number: number): Uint8Array {
  return Buffer.from(keyPrefix + String(number).padStart(numberDigits, "0"), "latin1");
}

export interface Dictionary {
  readonly number: number;
  readonly bytes: Uint8Array;
}

/**
 * Reads the dictionaries, which threads of this process must know before they read compressed records, and returns the
 * newest one.
 */
export function loadDictionaries(checks: Database<Uint8Array, Uint8Array>): Dictionary | null {
  let newest: Dictionary | null = null;
  for (const { key, value: stored } of checks.getRange({})) {
    const text = Buffer.from(key).toString("latin1");
    if (!text.startsWith(keyPrefix)) continue;
    checkStored(checksDatabase, key, stored, stored.length);
    const bytes = Uint8Array.from(stored.subarray(0, stored.length - checksumBytes));
    if (!registerDictionary(bytes)) throw corruptEntryError(checksDatabase, `the entry ${keyText(key)}`);
    newest = { number: Number(text.slice(keyPrefix.length)), bytes };
  }
  return newest;
}
