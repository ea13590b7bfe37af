/** The calls that list keys: a page of the tree, the largest children of a prefix, and search. */
import { keyToBytes, keyToString } from "../../../client/library/keys.js";
import { AuthError } from "../../../client/library/index.js";
import {
  caveatsOf,
  largestOf,
  remainderText,
  sumOf,
  UsageReader,
  weightOf,
  type UsageSummary,
} from "../../usage/index.js";
import type { Child, ChildPage, SearchPage, Sizes } from "../protocol.js";
import type { Context } from "./connection.js";
import type { Fields } from "./fields.js";

const childrenPerPage = 200;
/** Maximum number of children in a size breakdown, and of the keys at deeper levels that it names. */
const largestMax = 60;
const deepKeysMax = 10;
/** Maximum number of levels that a size breakdown skips because they have only one child. */
const skippedLevelsMax = 4;
/** A search call returns after this many matches or scanned keys. */
const matchesMax = 200;
const scannedMax = 50_000;
const scanPageSize = 5000;

function childOf({ name, isGroup, keys, bytes, oldBytes, isEstimate }: UsageSummary["children"][number]): Child {
  return { name: keyToString(name), isGroup, keys, bytes, oldBytes, isEstimate };
}

function queryOf(context: Context, prefix: Uint8Array): Parameters<UsageReader["summary"]>[0] {
  return { ...context.read, prefix, separator: keyToBytes(context.separator), deadline: context.deadline() };
}

export async function children(context: Context, fields: Fields): Promise<ChildPage> {
  const query = queryOf(context, keyToBytes(fields.string("prefix")));
  const start = fields.has("start") ? keyToBytes(fields.string("start")) : null;
  const page = await new UsageReader(context.grpc).children({ ...query, start, limit: childrenPerPage });
  return { children: page.children.map(childOf), next: page.next && keyToString(page.next), caveats: caveatsOf(page) };
}

export async function sizes(context: Context, fields: Fields): Promise<Sizes> {
  const reader = new UsageReader(context.grpc);
  const asked = keyToBytes(fields.string("prefix"));
  const summarize = (prefix: Uint8Array): Promise<UsageSummary> =>
    reader.summary({ ...queryOf(context, prefix), history: true, largest: largestMax });
  let prefix: Uint8Array = asked;
  let summary = await summarize(prefix);
  for (let level = 0; level < skippedLevelsMax && hasOneGroup(summary); level++) {
    prefix = summary.children[0]!.name;
    summary = await summarize(prefix);
  }
  const { total, hasHistory } = summary;
  const largest = largestOf([...summary.children.slice(0, largestMax), ...summary.largestUngrouped], largestMax);
  const shown = sumOf(largest);
  const restOf = (name: keyof Sizes["rest"]): number => Math.max(0, total[name] - shown[name]);
  return {
    parent: keyToString(prefix),
    total,
    children: largest.map(childOf),
    rest: { keys: restOf("keys"), bytes: restOf("bytes"), oldBytes: restOf("oldBytes") },
    largestKeys: summary.children.length === 0 ? [] : summary.largestKeys.slice(0, deepKeysMax).map(childOf),
    remainder: remainderText(summary, asked, await reader.inUseBytes({ deadline: context.deadline() })),
    hasHistory,
    caveats: caveatsOf(summary),
  };
}

function hasOneGroup({ children, ungrouped, isPartial }: UsageSummary): boolean {
  return children.length === 1 && weightOf(ungrouped) === 0 && !isPartial;
}

export async function search(context: Context, fields: Fields): Promise<SearchPage> {
  const text = fields.nonEmpty("text");
  const cursor = fields.has("cursor") ? fields.object("cursor") : undefined;
  const phase = cursor?.choice("phase", ["prefix", "substring"]) ?? "prefix";
  const start = cursor?.string("start") ?? text;
  try {
    return await (phase === "prefix" ? keysWithPrefix : keysContaining)(context, text, start);
  } catch (error) {
    if (error instanceof AuthError) return { keys: [], scanned: 0, next: null, isRestricted: true };
    throw error;
  }
}

async function keysWithPrefix({ values, read }: Context, text: string, start: string): Promise<SearchPage> {
  const range = { start: start.slice(text.length), limit: matchesMax + 1 };
  const found = await values
    .prefix(text)
    .keys({ ...read, ...range })
    .toArray();
  const keys = found.map(({ key }) => text + key);
  const following = keys[matchesMax];
  const next = { phase: following === undefined ? "substring" : "prefix", start: following ?? "" } as const;
  return { keys: keys.slice(0, matchesMax), scanned: 0, next, isRestricted: false };
}

async function keysContaining({ values, read }: Context, text: string, start: string): Promise<SearchPage> {
  const keys: string[] = [];
  const wanted = text.toLowerCase();
  let scanned = 0;
  for await (const { key } of values.keys({ ...read, start, limit: scannedMax + 1, pageSize: scanPageSize })) {
    if (scanned === scannedMax || keys.length === matchesMax)
      return { keys, scanned, next: { phase: "substring", start: key }, isRestricted: false };
    scanned++;
    if (!key.startsWith(text) && key.toLowerCase().includes(wanted)) keys.push(key);
  }
  return { keys, scanned, next: null, isRestricted: false };
}
