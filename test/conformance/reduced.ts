/** What of a decoded message every server must answer alike. */
import { isJsonList, isJsonObject, type Json, type JsonObject } from "../support/index.js";

/** Left out of the comparison: each server stores data in its own way. */
const ignoredFields = new Set(["dbSize", "dbSizeInUse"]);

/** How many entries have led to a state is a server's own affair, but all of them must have been applied. */
const withIndexes = (message: JsonObject): JsonObject => {
  const { raftIndex, raftAppliedIndex, ...others } = message;
  return raftIndex === undefined
    ? message
    : { ...others, unappliedEntries: Number(raftIndex) - Number(raftAppliedIndex) };
};

/** Whether reduced messages, or one, tell of entries that are not applied yet. */
export const isApplying = (body: Json): boolean =>
  isJsonList(body) ? body.some(isApplying) : isJsonObject(body) && Number(body["unappliedEntries"] ?? 0) > 0;

const withoutIgnored = (value: Json): Json => {
  if (isJsonList(value)) return value.map((item) => withoutIgnored(item));
  if (!isJsonObject(value)) return value;
  const kept = Object.entries(withIndexes(value)).filter(([name]) => !ignoredFields.has(name));
  return Object.fromEntries(kept.map(([name, field]) => [name, withoutIgnored(field)]));
};

/** Go's text form of a message has one space or two between fields, by a hash of the program. */
const collapseSpaces = (text: Json): Json => (typeof text === "string" ? text.replace(/ {2,}/g, " ") : text);

/** Alarms and the keys of a lease come in Go's random map order, and so do leases after a restart. */
const sortedLists = (body: JsonObject): JsonObject => {
  const sorted = (list: Json | undefined): Json =>
    isJsonList(list) ? list.toSorted((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1)) : [];
  return {
    ...body,
    ...(body["alarms"] === undefined ? {} : { alarms: sorted(body["alarms"]) }),
    ...(body["leases"] === undefined ? {} : { leases: sorted(body["leases"]) }),
    ...(body["keys"] === undefined ? {} : { keys: sorted(body["keys"]) }),
    ...(body["errors"] === undefined
      ? {}
      : { errors: sorted(isJsonList(body["errors"]) ? body["errors"].map(collapseSpaces) : []) }),
  };
};

/** A message without what differs from run to run, its unordered lists in order. */
export const reduced = (body: JsonObject): JsonObject => sortedLists(withoutIgnored(body) as JsonObject);
