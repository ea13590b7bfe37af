/** etcdctl endpoint health, status and hashkv, which query each endpoint separately. */
import { bytesText, durationText, goJsonString, quoteText } from "../../platform/base/index.js";
import { clientText } from "../../client/index.js";
import { command, CommandError, ExitCode, intFlag, print, printError } from "../cli/index.js";
import type { Invocation, Flags } from "../cli/index.js";
import { ErrPermissionDenied, EtcdError } from "../../proto/errors/index.js";
import { AlarmType, kvRpc, maintenanceRpc, type Method } from "../../proto/index.js";
import { HashKVResponseDescriptor, StatusResponseDescriptor } from "../../proto/index.js";
import type { HashKVResponse, StatusResponse } from "../../proto/index.js";
import { messageJson, type Display, type Table } from "./display.js";
import { clusterFlag } from "./global-flags.js";
import { targetEndpoints, Session } from "./session.js";

interface Health {
  readonly endpoint: string;
  readonly took: string;
  /** Empty if the endpoint is healthy. */
  readonly error: string;
}

async function healthOf(session: Session, endpoint: string): Promise<Health> {
  let startMs = performance.now();
  let took = "";
  try {
    const client = await session.connect([endpoint]);
    startMs = performance.now();
    const deadline = startMs + session.flags["command-timeout"];
    try {
      await client.invoke(kvRpc.Range, { key: Buffer.from("health") }, { deadline });
    } catch (error) {
      // A permission error still proves that the cluster responds.
      if (!(error instanceof ErrPermissionDenied)) throw error;
    } finally {
      took = durationText(performance.now() - startMs);
    }
    const error = await client.invoke(maintenanceRpc.Alarm, {}, { deadline, isRepeatable: true }).then(
      ({ alarms }) => alarmText(alarms.map(({ alarm }) => alarm)),
      () => "Unable to fetch the alarm list",
    );
    client.close();
    return { endpoint, took, error };
  } catch (error) {
    if (!(error instanceof EtcdError) && !(error instanceof CommandError)) throw error;
    return { endpoint, took, error: clientText(error) };
  }
}

function alarmText(alarms: readonly number[]): string {
  const name = (alarm: number): string =>
    alarm === AlarmType.NOSPACE ? "NOSPACE" : alarm === AlarmType.CORRUPT ? "CORRUPT" : "UNKNOWN";
  return alarms.length === 0 ? "" : `Active Alarm(s): ${alarms.map((alarm) => `${name(alarm)} `).join("")}`;
}

function showHealth(display: Display, list: readonly Health[]): void {
  const json = list.map(
    ({ endpoint, took, error }) =>
      `{"endpoint":${goJsonString(endpoint)},"health":${error === ""},"took":${goJsonString(took)}` +
      `${error === "" ? "" : `,"error":${goJsonString(error)}`}}`,
  );
  const fields = list.map(
    ({ endpoint, took, error }) =>
      `"Endpoint" : ${quoteText(endpoint)}\n"Health" : ${error === ""}\n"Took" : ${took}\n"Error" : ${error}\n\n`,
  );
  if (display.format === "simple") {
    for (const { endpoint, took, error } of list) {
      if (error === "") print(`${endpoint} is healthy: successfully committed proposal: took = ${took}\n`);
      else printError(`${endpoint} is unhealthy: failed to commit proposal: ${error}\n`);
    }
    return;
  }
  display.show({
    fields: () => fields.join(""),
    json: () => (list.length === 0 ? "null\n" : `[${json.join(",")}]\n`),
    table: () => ({
      titles: ["endpoint", "health", "took", "error"],
      rows: list.map(({ endpoint, took, error }) => [endpoint, String(error === ""), took, error]),
    }),
  });
}

const healthCommand = command({
  use: "health",
  short: "Tests whether each endpoint can serve a linearizable read and reports no alarm",
  long: `Tests whether each endpoint can serve a linearizable read and reports no alarm.

The exit code is 1 if any endpoint fails the test.`,
  run: async (invocation) => {
    const session = await Session.of(invocation);
    const endpoints = await targetEndpoints(session, invocation);
    const list: Health[] = [];
    await Promise.all(endpoints.map(async (endpoint) => void list.push(await healthOf(session, endpoint))));
    showHealth(session.display, list);
    if (list.some(({ error }) => error !== "")) throw new CommandError(ExitCode.Error, "unhealthy cluster");
  },
});

interface EndpointResponse<T> {
  readonly endpoint: string;
  readonly response: T;
}

/** Queries each endpoint in turn. Failures are reported on stderr. */
async function queryEachEndpoint<Request, T>(
  session: Session,
  invocation: Invocation<Flags>,
  { method, request, what }: { method: Method<Request, T>; request: Request; what: string },
): Promise<{ responses: EndpointResponse<T>[]; lastError: string }> {
  const responses: EndpointResponse<T>[] = [];
  let lastError = "";
  for (const endpoint of await targetEndpoints(session, invocation)) {
    const client = await session.connect([endpoint]);
    const deadline = performance.now() + session.flags["command-timeout"];
    try {
      responses.push({ endpoint, response: await client.invoke(method, request, { deadline }) });
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      lastError = clientText(error);
      printError(`Failed to get the ${what} of endpoint ${endpoint} (${lastError})\n`);
    }
    client.close();
  }
  return { responses, lastError };
}

const statusTitles = [
  "endpoint",
  "ID",
  "version",
  "storage version",
  "db size",
  "in use",
  "percentage not in use",
  "quota",
  "is leader",
  "is learner",
  "raft term",
  "raft index",
  "raft applied index",
  "errors",
  "downgrade target version",
  "downgrade enabled",
];

function statusTable(responses: readonly EndpointResponse<StatusResponse>[]): Table {
  const rows = responses.map(({ endpoint, response: status }) => [
    endpoint,
    (status.header?.memberId ?? 0n).toString(16),
    status.version,
    status.storageVersion,
    bytesText(status.dbSize),
    bytesText(status.dbSizeInUse),
    `${100 - Math.floor((status.dbSizeInUse * 100) / status.dbSize)}%`,
    bytesText(status.dbSizeQuota),
    String(status.leader === status.header?.memberId),
    String(status.isLearner),
    String(status.raftTerm),
    String(status.raftIndex),
    String(status.raftAppliedIndex),
    status.errors.join(", "),
    status.downgradeInfo?.targetVersion ?? "",
    String(status.downgradeInfo?.enabled ?? false),
  ]);
  return { titles: statusTitles, rows };
}

function statusFieldLines(display: Display, { endpoint, response: status }: EndpointResponse<StatusResponse>): string {
  const lines = [
    `"Version" : ${quoteText(status.version)}`,
    `"StorageVersion" : ${quoteText(status.storageVersion)}`,
    `"DBSize" : ${status.dbSize}`,
    `"DBSizeInUse" : ${status.dbSizeInUse}`,
    `"DBSizeQuota" : ${status.dbSizeQuota}`,
    `"Leader" : ${status.leader}`,
    `"IsLearner" : ${status.isLearner}`,
    `"RaftIndex" : ${status.raftIndex}`,
    `"RaftAppliedIndex" : ${status.raftAppliedIndex}`,
    `"Errors" : [${status.errors.join(" ")}]`,
    `"Endpoint" : ${quoteText(endpoint)}`,
    `"DowngradeTargetVersion" : ${quoteText(status.downgradeInfo?.targetVersion ?? "")}`,
    `"DowngradeEnabled" : ${status.downgradeInfo?.enabled ?? false}`,
  ];
  return `${display.header(status.header)}${lines.join("\n")}\n\n`;
}

const rowsText = ({ rows }: Table): string => rows.map((row) => `${row.join(", ")}\n`).join("");

function listJson<T extends object>(
  responses: readonly EndpointResponse<T>[],
  name: string,
  toJson: (response: T) => string,
): string {
  if (responses.length === 0) return "null\n";
  const items = responses.map(
    ({ endpoint, response }) => `{"Endpoint":${goJsonString(endpoint)},"${name}":${toJson(response)}}`,
  );
  return `[${items.join(",")}]\n`;
}

const statusCommand = command({
  use: "status",
  short: "Shows each endpoint's version, database size, role and Raft position",
  long: `Shows each endpoint's version, database size, role and Raft position.

The default format prints one line per endpoint, without titles. Use -w table to see what each column means.`,
  run: async (invocation) => {
    const session = await Session.of(invocation);
    const query = { method: maintenanceRpc.Status, request: {}, what: "status" };
    const { responses, lastError } = await queryEachEndpoint(session, invocation, query);
    session.display.show({
      simple: () => rowsText(statusTable(responses)),
      fields: () => responses.map((response) => statusFieldLines(session.display, response)).join(""),
      json: () => listJson(responses, "Status", (response) => messageJson(StatusResponseDescriptor, response)),
      table: () => statusTable(responses),
    });
    if (lastError !== "") throw new CommandError(ExitCode.Error);
  },
});

function hashTable(responses: readonly EndpointResponse<HashKVResponse>[]): Table {
  const rows = responses.map(({ endpoint, response }) => [
    endpoint,
    String(response.hash),
    String(response.hashRevision),
  ]);
  return { titles: ["endpoint", "hash", "hash_revision"], rows };
}

const hashKvCommand = command({
  use: "hashkv",
  short: "Prints a hash of each endpoint's keys and their history, to compare members",
  long: `Prints a hash of each endpoint's keys and their history, to compare members.

Hashes are comparable only if they cover the same revisions, so pass --rev if clients are writing.`,
  persistentFlags: { rev: intFlag("Hash the history up to this revision. 0 means the current one") },
  run: async (invocation) => {
    const session = await Session.of(invocation);
    const { display } = session;
    const query = { method: maintenanceRpc.HashKV, request: { revision: invocation.flags.rev }, what: "hash" };
    const { responses, lastError } = await queryEachEndpoint(session, invocation, query);
    const fields = ({ endpoint, response: { header, hash, hashRevision } }: EndpointResponse<HashKVResponse>): string =>
      `${display.header(header)}"Endpoint" : ${quoteText(endpoint)}\n"Hash" : ${hash}\n"HashRevision" : ${hashRevision}\n\n`;
    display.show({
      simple: () => rowsText(hashTable(responses)),
      fields: () => responses.map(fields).join(""),
      json: () => listJson(responses, "HashKV", (response) => messageJson(HashKVResponseDescriptor, response)),
      table: () => hashTable(responses),
    });
    if (lastError !== "") throw new CommandError(ExitCode.Error, lastError);
  },
});

export const endpointCommand = command({
  use: "endpoint <subcommand>",
  short: "Queries members one by one for their health, status or hash",
  examples: {
    "Check every member": "etcdctl endpoint health --cluster",
    "Find the leader and compare database sizes": "etcdctl endpoint status --cluster -w table",
  },
  group: "cluster",
  persistentFlags: clusterFlag,
  commands: [healthCommand, statusCommand, hashKvCommand],
});
