/** etcdctl lease: grant, revoke, timetolive, list and keep-alive. */
import {
  badArguments,
  command,
  CommandError,
  ExitCode,
  FlagError,
  parseInteger,
  textOf,
  boolFlag,
} from "../cli/index.js";
import { clientText, renewals } from "../../client/index.js";
import { leaseRpc } from "../../proto/index.js";
import { encodeResponseHeader } from "../../proto/index.js";
import { ResponseHeaderDescriptor } from "../../proto/index.js";
import type { LeaseKeepAliveResponse, ResponseHeader } from "../../proto/index.js";
import { clampToSafeInteger, quoteBytes } from "../../platform/base/index.js";
import { base64, fieldsJson, formatted, leaseText, type Display, type MessageFormatters } from "./display.js";
import { leaseArgument } from "./put.js";
import { orFail, Session } from "./session.js";

const badId = "bad lease ID arg";
/** As in etcd's client, grants and revocations are retried. A lease that was granted twice has no keys, and expires. */
const retried = { isRepeatable: true };

/**
 * Returns formatters for the Go client's own lease structs, which embed the response header. As JSON, the header's
 * fields appear inline; as protobuf, only the header is encoded.
 */
function withHeader(header: ResponseHeader | undefined, rest: string): MessageFormatters {
  const fields = header === undefined ? "" : fieldsJson(ResponseHeaderDescriptor, header);
  return {
    json: () => `{${fields}${fields === "" || rest === "" ? "" : ","}${rest}}\n`,
    protobuf: () => encodeResponseHeader(header ?? {}),
  };
}

function idAndTtl(display: Display, header: ResponseHeader | undefined, id: bigint, ttl: bigint | number): string {
  return `${display.header(header)}"ID" : ${display.leaseId(id)}\n"TTL" : ${ttl}\n`;
}

const grantCommand = command({
  use: "grant <seconds>",
  short: "Creates a lease with a time to live in seconds, and prints its ID",
  run: async (invocation) => {
    if (invocation.args.length !== 1) throw badArguments("lease grant command needs TTL argument");
    const TTL = ttlArgument(invocation.args[0]!);
    const session = await Session.of(invocation);
    const { display } = session;
    const pending = session.callOnce(leaseRpc.LeaseGrant, { TTL }, retried);
    const response = await orFail(pending, ExitCode.Error, "failed to grant lease");
    const { header, ID } = response;
    display.show({
      simple: () => `lease ${leaseText(ID)} granted with TTL(${response.TTL}s)\n`,
      fields: () => idAndTtl(display, header, ID, response.TTL),
      ...withHeader(header, `"ID":${ID},"TTL":${response.TTL},"Error":${JSON.stringify(response.error)}`),
    });
  },
});

function ttlArgument(given: string): number {
  try {
    return clampToSafeInteger(parseInteger(given, 10));
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    throw badArguments(`bad TTL (${error.message})`);
  }
}

const revokeCommand = command({
  use: "revoke <lease ID>",
  short: "Ends a lease now, which deletes its keys",
  run: async (invocation) => {
    if (invocation.args.length !== 1) throw badArguments("lease revoke command needs 1 argument");
    const ID = leaseArgument(invocation.args[0]!, badId);
    const session = await Session.of(invocation);
    const { display } = session;
    const pending = session.callOnce(formatted(leaseRpc.LeaseRevoke), { ID }, retried);
    const { response, formatters } = await orFail(pending, ExitCode.Error, "failed to revoke lease");
    display.show({
      simple: () => `lease ${leaseText(ID)} revoked\n`,
      fields: () => display.header(response.header),
      ...formatters,
    });
  },
});

const timeToLiveCommand = command({
  use: "timetolive <lease ID>",
  short: "Shows how many seconds a lease has left",
  flags: { keys: boolFlag("Also list the keys that will be deleted with the lease") },
  run: async (invocation) => {
    if (invocation.args.length !== 1) throw badArguments("lease timetolive command needs lease ID as argument");
    const session = await Session.of(invocation);
    const client = await session.connect();
    const { display } = session;
    const request = { ID: leaseArgument(invocation.args[0]!, badId), keys: invocation.flags.keys };
    const pending = client.invoke(leaseRpc.LeaseTimeToLive, request);
    const { header, ID, TTL, grantedTTL, keys } = await orFail(pending, ExitCode.BadConnection);
    const attached = invocation.flags.keys ? `, attached keys([${keys.map(textOf).join(" ")}])` : "";
    const isExpired = Number(grantedTTL) === 0 && Number(TTL) === -1;
    display.show({
      simple: () =>
        isExpired
          ? `lease ${leaseText(ID)} already expired\n`
          : `lease ${leaseText(ID)} granted with TTL(${grantedTTL}s), remaining(${TTL}s)${attached}\n`,
      fields: () =>
        `${idAndTtl(display, header, ID, TTL)}"GrantedTTL" : ${grantedTTL}\n` +
        keys.map((key) => `"Key" : ${quoteBytes(key)}\n`).join(""),
      ...withHeader(
        header,
        `"id":${ID},"ttl":${TTL},"granted-ttl":${grantedTTL},"keys":` +
          (keys.length === 0 ? "null" : `[${keys.map((key) => `"${base64(key)}"`).join(",")}]`),
      ),
    });
  },
});

const listCommand = command({
  use: "list",
  short: "Prints the ID of every lease",
  run: async (invocation) => {
    const session = await Session.of(invocation);
    const client = await session.connect();
    const { display } = session;
    const { header, leases } = await orFail(client.invoke(leaseRpc.LeaseLeases, {}), ExitCode.BadConnection);
    display.show({
      simple: () => `found ${leases.length} leases\n${leases.map(({ ID }) => `${leaseText(ID)}\n`).join("")}`,
      fields: () => display.header(header) + leases.map(({ ID }) => `"ID" : ${display.leaseId(ID)}\n`).join(""),
      ...withHeader(header, `"leases":[${leases.map(({ ID }) => `{"id":${ID}}`).join(",")}]`),
    });
  },
});

function showKeepAlive(display: Display, { header, ID, TTL }: LeaseKeepAliveResponse): void {
  display.show({
    simple: () => `lease ${leaseText(ID)} keepalived with TTL(${TTL})\n`,
    fields: () => idAndTtl(display, header, ID, TTL),
    ...withHeader(header, `"ID":${ID},"TTL":${TTL}`),
  });
}

const keepAliveCommand = command({
  use: "keep-alive <lease ID>",
  short: "Renews a lease repeatedly, until it is interrupted or the lease ends",
  flags: { once: boolFlag("Renew the lease a single time, and exit") },
  run: async (invocation) => {
    if (invocation.args.length !== 1) throw badArguments("lease keep-alive command needs lease ID as argument");
    const ID = leaseArgument(invocation.args[0]!, badId);
    const session = await Session.of(invocation);
    const client = await session.connect();
    const { display } = session;
    try {
      for await (const response of renewals(client, ID, { isOnce: invocation.flags.once })) {
        showKeepAlive(display, response);
        if (invocation.flags.once) return;
      }
    } catch (error) {
      if (error instanceof CommandError) throw error;
      throw new CommandError(ExitCode.BadConnection, clientText(error));
    }
    if (invocation.flags.once) throw new CommandError(ExitCode.BadConnection, "etcdserver: requested lease not found");
    if (display.format === "simple") display.show({ simple: () => `lease ${leaseText(ID)} expired or revoked.\n` });
  },
});

export const leaseCommand = command({
  use: "lease <subcommand>",
  short: "Manages leases, which delete their keys unless they are renewed in time",
  examples: {
    "Write a key that disappears after 60 seconds": [
      "lease=$(etcdctl lease grant 60 | cut -d' ' -f2)",
      'etcdctl put services/web 10.0.0.7 --lease "$lease"',
    ],
    "Restart the 60 seconds, and check the result": [
      'etcdctl lease keep-alive --once "$lease"',
      'etcdctl lease timetolive --keys "$lease"',
    ],
  },
  group: "kv",
  commands: [grantCommand, revokeCommand, timeToLiveCommand, listCommand, keepAliveCommand],
});
