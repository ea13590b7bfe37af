/** etcdctl lease. */
import { command, CommandError, ExitCode, FlagError, parseInteger, saturated, textOf, truth } from "../cli/index.js";
import { clientText, renewals } from "../../client/index.js";
import { decodeLeaseGrantResponse, decodeLeaseLeasesResponse } from "../../proto/index.js";
import {
  decodeLeaseRevokeResponse,
  decodeLeaseTimeToLiveResponse,
  encodeLeaseGrantRequest,
} from "../../proto/index.js";
import { encodeLeaseLeasesRequest, encodeLeaseRevokeRequest } from "../../proto/index.js";
import {
  encodeLeaseTimeToLiveRequest,
  encodeResponseHeader,
  LeaseRevokeResponseDescriptor,
} from "../../proto/index.js";
import { ResponseHeaderDescriptor } from "../../proto/index.js";
import type { LeaseKeepAliveResponse, ResponseHeader } from "../../proto/index.js";
import { quoteBytes } from "../../platform/base/index.js";
import { base64, fieldsJson, leaseText, wholeMessage, type Display, type Shown } from "./display.js";
import { leaseArgument } from "./put.js";
import { failing, Session } from "./session.js";

const badId = "bad lease ID arg";

/** The client's own structs have the header's fields among theirs; as protobuf they are their header. */
function withHeader(header: ResponseHeader | undefined, rest: string): Pick<Shown, "json" | "protobuf"> {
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
  use: "grant <ttl>",
  short: "Creates leases",
  run: async (call) => {
    if (call.args.length !== 1) throw new CommandError(ExitCode.BadArgs, "lease grant command needs TTL argument");
    const TTL = ttlArgument(call.args[0]!);
    const session = await Session.of(call);
    const { display } = session;
    const asked = session.ask("/etcdserverpb.Lease/LeaseGrant", encodeLeaseGrantRequest({ TTL }), true);
    const response = decodeLeaseGrantResponse(await failing(asked, ExitCode.Error, "failed to grant lease"));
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
    return saturated(parseInteger(given, 10));
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    throw new CommandError(ExitCode.BadArgs, `bad TTL (${error.message})`);
  }
}

const revokeCommand = command({
  use: "revoke <leaseID>",
  short: "Revokes leases",
  run: async (call) => {
    if (call.args.length !== 1) throw new CommandError(ExitCode.BadArgs, "lease revoke command needs 1 argument");
    const ID = leaseArgument(call.args[0]!, badId);
    const session = await Session.of(call);
    const { display } = session;
    const asked = session.ask("/etcdserverpb.Lease/LeaseRevoke", encodeLeaseRevokeRequest({ ID }), true);
    const answer = await failing(asked, ExitCode.Error, "failed to revoke lease");
    const response = decodeLeaseRevokeResponse(answer);
    display.show({
      simple: () => `lease ${leaseText(ID)} revoked\n`,
      fields: () => display.header(response.header),
      ...wholeMessage(LeaseRevokeResponseDescriptor, response, answer),
    });
  },
});

const timeToLiveCommand = command({
  use: "timetolive <leaseID> [options]",
  short: "Get lease information",
  flags: { keys: truth("Get keys attached to this lease") },
  run: async (call) => {
    if (call.args.length !== 1)
      throw new CommandError(ExitCode.BadArgs, "lease timetolive command needs lease ID as argument");
    const session = await Session.of(call);
    const client = await session.connect();
    const { display } = session;
    const request = encodeLeaseTimeToLiveRequest({ ID: leaseArgument(call.args[0]!, badId), keys: call.flags.keys });
    const asked = client.call("/etcdserverpb.Lease/LeaseTimeToLive", request, { isRepeatable: true });
    const response = decodeLeaseTimeToLiveResponse(await failing(asked, ExitCode.BadConnection));
    const { header, ID, TTL, grantedTTL, keys } = response;
    const attached = call.flags.keys ? `, attached keys([${keys.map(textOf).join(" ")}])` : "";
    const isGone = Number(grantedTTL) === 0 && Number(TTL) === -1;
    display.show({
      simple: () =>
        isGone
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
  short: "List all active leases",
  run: async (call) => {
    const session = await Session.of(call);
    const client = await session.connect();
    const { display } = session;
    const asked = client.call("/etcdserverpb.Lease/LeaseLeases", encodeLeaseLeasesRequest({}), { isRepeatable: true });
    const { header, leases } = decodeLeaseLeasesResponse(await failing(asked, ExitCode.BadConnection));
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
  use: "keep-alive [options] <leaseID>",
  short: "Keeps leases alive (renew)",
  flags: { once: truth("Resets the keep-alive time to its original value and cobrautl.Exits immediately") },
  run: async (call) => {
    if (call.args.length !== 1)
      throw new CommandError(ExitCode.BadArgs, "lease keep-alive command needs lease ID as argument");
    const ID = leaseArgument(call.args[0]!, badId);
    const session = await Session.of(call);
    const client = await session.connect();
    const { display } = session;
    try {
      for await (const response of renewals(client, ID, { isOnce: call.flags.once })) {
        showKeepAlive(display, response);
        if (call.flags.once) return;
      }
    } catch (error) {
      if (error instanceof CommandError) throw error;
      throw new CommandError(ExitCode.BadConnection, clientText(error));
    }
    if (call.flags.once) throw new CommandError(ExitCode.BadConnection, "etcdserver: requested lease not found");
    if (display.form === "simple") display.show({ simple: () => `lease ${leaseText(ID)} expired or revoked.\n` });
  },
});

export const leaseCommand = command({
  use: "lease <subcommand>",
  short: "Lease related commands. Use `etcdctl lease --help` to see subcommands",
  long: "Lease related commands",
  group: "kv",
  commands: [grantCommand, revokeCommand, timeToLiveCommand, listCommand, keepAliveCommand],
});
