/** Reduces a decoded message to the parts that must be the same on every server. */
import { isJsonList, isJsonObject, type Json, type JsonObject } from "../support/index.js";

/** Fields that are not compared, because each server has its own storage format. */
const ignoredFields = new Set(["dbSize", "dbSizeInUse"]);

/**
 * Replaces the Raft indexes by their difference. Servers may need different numbers of entries to reach a state, but
 * must have applied all of them.
 */
const withIndexes = (message: JsonObject): JsonObject => {
  const { raftIndex, raftAppliedIndex, ...others } = message;
  return raftIndex === undefined
    ? message
    : { ...others, unappliedEntries: Number(raftIndex) - Number(raftAppliedIndex) };
};

/** Returns whether a reduced message, or any in a list, reports unapplied entries. */
export const isApplying = (body: Json): boolean =>
  isJsonList(body) ? body.some(isApplying) : isJsonObject(body) && Number(body["unappliedEntries"] ?? 0) > 0;

const withoutIgnored = (value: Json): Json => {
  if (isJsonList(value)) return value.map((item) => withoutIgnored(item));
  if (!isJsonObject(value)) return value;
  const kept = Object.entries(withIndexes(value)).filter(([name]) => !ignoredFields.has(name));
  return Object.fromEntries(kept.map(([name, field]) => [name, withoutIgnored(field)]));
};

/** Go's protobuf text format puts one or two spaces between fields, depending on a hash of the binary. */
const collapseSpaces = (text: Json): Json => (typeof text === "string" ? text.replace(/ {2,}/g, " ") : text);

/**
 * Sorts unordered lists. etcd returns alarms and a lease's keys in Go's random map order, and also leases after a
 * restart.
 */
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

/** Returns the message without the fields that vary between runs, and with its unordered lists sorted. */
export const reduced = (body: JsonObject): JsonObject => sortedLists(withoutIgnored(body) as JsonObject);
