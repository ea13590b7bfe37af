/** Builds proposals and messages, and extracts the fields that a test compares. */
import { EntryBatch } from "../../src/platform/base/index.js";
import { emptyConfState } from "../../src/proto/index.js";
import type { Message } from "../../src/raft/index.js";

export type Kind = Message["kind"];
export type MessageOf<K extends Kind> = Extract<Message, { kind: K }>;
export type Fields<K extends Kind> = Partial<Omit<MessageOf<K>, "kind" | "from">>;

export const noBytes = new Uint8Array(0);

const defaults: { readonly [K in Kind]: Omit<MessageOf<K>, "kind" | "from" | "to" | "term"> } = {
  append: { prevIndex: 0, prevTerm: 0, entries: [], commit: 0 },
  acknowledgment: { index: 0, canCommitWait: false },
  rejection: { prevIndex: 0, hintIndex: 0, hintTerm: 0 },
  snapshot: { snapshot: { index: 1, term: 1, confState: { ...emptyConfState, voters: [1n, 2n, 3n] }, data: noBytes } },
  heartbeat: { commit: 0, context: null, replicatedIndex: 0 },
  heartbeatResponse: { context: null, receivedIndex: 0, receivedTerm: 0, hasGap: false, isBacklogged: false },
  voteRequest: { isPreVote: false, isTransfer: false, lastIndex: 0, lastTerm: 0 },
  voteResponse: { isPreVote: false, isGranted: true },
  timeoutNow: {},
  transferRequest: {},
  proposal: { entries: [proposal("forwarded")] },
  readRequest: { context: Buffer.from("read"), readerTerm: 0 },
  readResponse: { context: Buffer.from("read"), index: 0 },
};

export const kinds = Object.keys(defaults) as Kind[];

/** Returns a message with default values in the fields that are not given. */
export function message<K extends Kind>(
  kind: K,
  header: { from: bigint; to: bigint; term: number },
  fields: Fields<K> = {},
): Message {
  const { term, ...addresses } = header;
  const hasTerm = kind !== "proposal" && kind !== "readRequest";
  // The compiler cannot correlate `kind` with its defaults.
  return { kind, ...addresses, ...(hasTerm ? { term } : {}), ...defaults[kind], ...fields } as unknown as Message;
}

export function proposal(...values: string[]): EntryBatch {
  let end = 0;
  const ends = Uint32Array.from(values, (value) => (end += value.length));
  const bytes = Buffer.from(values.join(""), "latin1");
  return new EntryBatch({ term: 0, firstIndex: 0, types: new Uint8Array(values.length), ends, bytes });
}

/** Returns one entry for each term, from `firstIndex` on. Entries with the same index and term have the same data. */
export function entriesOf(firstIndex: number, ...terms: number[]): EntryBatch[] {
  return terms.map((term, i) => proposal(`${firstIndex + i}/${term}`).at(term, firstIndex + i));
}

/** Returns the entries as batches of one. */
export function split(batches: readonly EntryBatch[]): EntryBatch[] {
  return batches.flatMap((batch) =>
    Array.from({ length: batch.count }, (_, i) => batch.slice(batch.firstIndex + i, batch.firstIndex + i)),
  );
}

export const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");
export const valuesOf = (batches: readonly EntryBatch[]): string[] => split(batches).map(({ bytes }) => textOf(bytes));
export const indexesOf = (batches: readonly EntryBatch[]): number[] => split(batches).map((entry) => entry.firstIndex);
export const kindsOf = (messages: readonly Message[]): Kind[] => messages.map(({ kind }) => kind);

export function only<K extends Kind>(messages: readonly Message[], kind: K): MessageOf<K>[] {
  return messages.filter((m): m is MessageOf<K> => m.kind === kind);
}

/** Returns the named fields of each message of one kind. */
export function pick<K extends Kind>(
  messages: readonly Message[],
  kind: K,
  ...names: (keyof MessageOf<K>)[]
): unknown[][] {
  return only(messages, kind).map((m) => names.map((name) => m[name]));
}

/** Describes each append to one member by its previous index and its entries, as in "3: 4 5". */
export function appendsTo(to: bigint, messages: readonly Message[]): string[] {
  return only(messages, "append")
    .filter((m) => m.to === to)
    .map((m) => [`${m.prevIndex}:`, ...indexesOf(m.entries)].join(" "));
}
