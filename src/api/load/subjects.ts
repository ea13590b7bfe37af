/** Finds the prefixes and keys to which a sample is attributed. */
import type { ServedMethod } from "../grpc/methods.js";
import { fieldAt, fieldsOf, sizedFieldsOf, varintOf, type Field, type Sample } from "./sample.js";

/** A longer key counts only toward its prefix, because a sample may hold only its beginning. */
const keyBytesMax = 200;
const prefixPattern = /^\/?(?:[^/]{0,64}\/){0,2}/;

/** `prefix` is null if no key is involved, and `key` unless exactly one is. Both are in Latin-1. */
export interface Subject {
  readonly prefix: string | null;
  readonly key: string | null;
}

interface Put extends Subject {
  readonly bytes: number;
  readonly hasLease: boolean;
}

interface Subjects {
  /** The subject of the request as a whole, and that of its response. */
  readonly request: Subject;
  readonly response: Subject;
  /** The puts that begin in the sampled part of the request. */
  readonly puts: readonly Put[];
}

export const noSubject: Subject = { prefix: null, key: null };

export function subjectOfKey(key: Uint8Array, isRange = false): Subject {
  if (key.length === 0) return noSubject;
  const text = Buffer.from(key).toString("latin1");
  return { prefix: prefixPattern.exec(text)![0], key: isRange || key.length > keyBytesMax ? null : text };
}

const subjectOfRange = (range: Uint8Array): Subject => subjectOfKey(fieldAt(range, 1), fieldAt(range, 2).length > 0);

const putOf = ({ contents, bytes }: Field): Put => ({
  ...subjectOfKey(fieldAt(contents, 1)),
  bytes,
  hasLease: varintOf(fieldAt(contents, 3)) !== 0n,
});

/** Whether the sample holds as much of an operation's key as its attribution needs. */
function hasKey({ contents: operation }: Field): boolean {
  const [key] = sizedFieldsOf(operation, 1);
  return key !== undefined && key.contents.length >= Math.min(key.bytes, keyBytesMax + 1);
}

/** Several operations count toward the prefix of the first, and toward a key only if they all name it. */
function commonSubjectOf([first, ...others]: readonly Subject[]): Subject | undefined {
  return first && { prefix: first.prefix, key: others.every(({ key }) => key === first.key) ? first.key : null };
}

function subjectsOfTxn(txn: Uint8Array): Subjects {
  const operations = [...fieldsOf(txn, 2), ...fieldsOf(txn, 3)];
  const ofKinds = (...numbers: number[]): Field[] =>
    operations.flatMap((operation) => numbers.flatMap((number) => sizedFieldsOf(operation, number))).filter(hasKey);
  const puts = ofKinds(2).map(putOf);
  // Ranges and deletions.
  const read = commonSubjectOf(ofKinds(1, 3).map(({ contents }) => subjectOfRange(contents)));
  const request = commonSubjectOf(puts) ?? read ?? subjectOfKey(fieldAt(txn, 1, 3));
  return { request, response: read ?? request, puts };
}

export function subjectsOf({ path, namesKeys }: ServedMethod, { request, requestBytes, response }: Sample): Subjects {
  const only = (subject: Subject, ...puts: Put[]): Subjects => ({ request: subject, response: subject, puts });
  // WatchResponse.events, Event.kv, KeyValue.key
  if (path === "/etcdserverpb.Watch/Watch") return only(subjectOfKey(fieldAt(response, 11, 2, 1)));
  if (!namesKeys) return only(noSubject);
  if (path.endsWith("/Txn")) return subjectsOfTxn(request);
  if (!path.endsWith("/Put")) return only(subjectOfRange(request));
  const put = putOf({ contents: request, bytes: requestBytes });
  return only(put, put);
}
