/** etcdctl member: add, replace, remove, update, list, promote, drain and undrain. */
import { goJsonString, quoteText } from "../../platform/base/index.js";
import {
  badArguments,
  boolFlag,
  command,
  CommandError,
  ExitCode,
  FlagError,
  parseInteger,
  print,
  stringFlag,
  type Flags,
  type Invocation,
} from "../cli/index.js";
import { parseUrls } from "../../platform/config/index.js";
import type { MemberAddResponse } from "../../proto/index.js";
import { clusterRpc, replacementRpc, type Method } from "../../proto/index.js";
import type { Member, ResponseHeader } from "../../proto/index.js";
import { formatted, type Display, type Formatted, type MessageFormatters, type Table } from "./display.js";
import { consistencyFlag, isSerializable } from "./get.js";
import { changeDrain } from "./member-drain.js";
import { Join } from "./member-join.js";
import { orFail, Session } from "./session.js";

const peerUrlsFlag = stringFlag("URLs at which its peers reach the member, separated by commas. Required");

/**
 * Returns the URLs of --peer-urls unchanged. Like etcd's client, it rejects invalid URLs without contacting the
 * cluster.
 */
function peerUrlsOf(given: string): string[] {
  if (given === "") throw badArguments("member peer urls not provided");
  try {
    parseUrls(given);
  } catch (error) {
    throw new CommandError(ExitCode.Error, (error as Error).message);
  }
  return given.split(",");
}

interface MembershipResponse {
  readonly header: ResponseHeader | undefined;
  readonly members: readonly Member[];
  readonly member?: Member | undefined;
}

/**
 * Returns the `json` and `protobuf` formatters. With --hex, the JSON has IDs as hexadecimal strings, and includes the
 * header's IDs and the member list even if they are empty.
 */
function memberFormatters(
  display: Display,
  { response, formatters }: Formatted<MembershipResponse>,
): MessageFormatters {
  return display.isHex ? { ...formatters, json: () => hexJson(response) } : formatters;
}

function hexJson({ header, member, members }: MembershipResponse): string {
  const { clusterId = 0n, memberId = 0n, revision = 0, raftTerm = 0 } = header ?? {};
  const numbers =
    (revision === 0 ? "" : `,"revision":${revision}`) + (raftTerm === 0 ? "" : `,"raft_term":${raftTerm}`);
  const head = `{"cluster_id":"${clusterId.toString(16)}","member_id":"${memberId.toString(16)}"${numbers}}`;
  const added = member === undefined ? "" : `"member":${hexMember(member)},`;
  return `{"header":${head},${added}"members":[${members.map(hexMember).join(",")}]}\n`;
}

function hexMember({ ID, name, peerURLs, clientURLs, isLearner, replacedBy }: Member): string {
  const list = (urls: readonly string[]): string => `[${urls.map(goJsonString).join(",")}]`;
  const fields = [
    `"ID":"${ID.toString(16)}"`,
    ...(name === "" ? [] : [`"name":${goJsonString(name)}`]),
    ...(peerURLs.length === 0 ? [] : [`"peerURLs":${list(peerURLs)}`]),
    ...(clientURLs.length === 0 ? [] : [`"clientURLs":${list(clientURLs)}`]),
    ...(isLearner ? ['"isLearner":true'] : []),
    ...(replacedBy === 0n ? [] : [`"replacedBy":"${replacedBy.toString(16)}"`]),
  ];
  return `{${fields.join(",")}}`;
}

/** Formats an ID like Go's %16x, padded on the left with spaces. */
const padded = (id: bigint): string => id.toString(16).padStart(16);

const promoteFlags = {
  promote: boolFlag("With --learner: wait until the member is ready to vote, and then promote it"),
};

const memberAddCommand = command({
  use: "add <name>",
  short: "Registers a new member, and prints the variables with which to start it",
  long: `Registers a new member, and prints the variables with which to start it.

A voting member counts toward the quorum at once, even before it runs. It is safer to add a learner and promote it.`,
  examples: {
    "Add a learner": "etcdctl member add n4 --learner --peer-urls http://10.0.0.4:2380",
  },
  flags: {
    "peer-urls": peerUrlsFlag,
    learner: boolFlag("Add a learner, which replicates but does not count toward the quorum until it is promoted"),
  },
  extensionFlags: promoteFlags,
  run: async (invocation) => {
    const [name] = invocation.args;
    if (name === undefined) throw badArguments("member name not provided");
    if (invocation.args.length > 1) {
      const meant = invocation.args.filter((arg) => arg.toLowerCase().startsWith("http"));
      const hint = meant.map((url) => `, did you mean --peer-urls=${url}`).join("");
      throw badArguments(`too many arguments${hint}`);
    }
    const peerURLs = peerUrlsOf(invocation.flags["peer-urls"]);
    const { learner } = invocation.flags;
    const { promote } = invocation.flagSet.values(promoteFlags);
    if (promote && !learner) throw badArguments("--promote requires --learner");
    const session = await Session.of(invocation);
    const join = promote ? await Join.of(session) : null;
    const result =
      (await join?.addLearner(name, peerURLs)) ??
      (await orFail(session.callOnce(formatted(clusterRpc.MemberAdd), { peerURLs, isLearner: learner })));
    showAdded(session.display, result, name, invocation.flags["peer-urls"]);
    if (join === null) return;
    const { header, member } = result.response;
    await join.promote(member!.ID);
    if (session.display.format === "simple")
      print(`\nMember ${padded(member!.ID)} promoted in cluster ${padded(header!.clusterId)}\n`);
  },
});

const memberReplaceCommand = command({
  use: "replace <member ID>",
  short: "Exchanges a voter for a new member, without weakening the quorum",
  long: `Exchanges a voter for a new member, without weakening the quorum.

Prints the variables with which to start the new member, and waits until it has taken the place of the old one. If the
command is interrupted, repeat it.`,
  examples: {
    "Move a member to another host":
      "etcdctl member replace 228e68954c87727d --name n4 --peer-urls http://10.0.0.4:2380",
  },
  isExtension: true,
  flags: {
    "peer-urls": peerUrlsFlag,
    name: stringFlag("Name of the new member in the printed variables. Default: the name of the old member"),
    resume: boolFlag("Add the new member although an interrupted attempt has already removed the old one"),
    abandon: boolFlag("Keep the old member and remove the new one, unless that already votes. Needs no other flag"),
  },
  run: async (invocation) => {
    const { args, flags } = invocation;
    const oldId = memberIdArgument(args);
    if (flags.abandon) return abandonReplacement(await Session.of(invocation), oldId);
    const peerURLs = peerUrlsOf(flags["peer-urls"]);
    const session = await Session.of(invocation);
    const join = await Join.of(session);
    const result = await join.startReplacement({ ID: oldId, peerURLs, inPlace: flags.resume });
    const { header, member } = result.response;
    const newId = member!.ID;
    const name = member!.name || flags.name || join.members.find(({ ID }) => ID === oldId)?.name || newId.toString(16);
    const isSimple = session.display.format === "simple";
    if (member!.isLearner || !isSimple) showAdded(session.display, result, name, flags["peer-urls"]);
    await join.finishReplacement(oldId, result.response);
    if (isSimple)
      print(`\nMember ${padded(oldId)} replaced by ${padded(newId)} in cluster ${padded(header!.clusterId)}\n`);
  },
});

async function abandonReplacement(session: Session, oldId: bigint): Promise<void> {
  const { members } = await orFail(session.callOnce(clusterRpc.MemberList, { linearizable: true }));
  const newId = members.find(({ ID }) => ID === oldId)?.replacedBy;
  const result = await orFail(session.callOnce(formatted(replacementRpc.Abandon), { ID: oldId }));
  const cluster = `cluster ${padded(result.response.header?.clusterId ?? 0n)}`;
  const removal = newId ? `Learner ${padded(newId)} removed from ${cluster}\n` : "";
  session.display.show({
    simple: () => `Member ${padded(oldId)} kept in ${cluster}\n${removal}`,
    ...memberFormatters(session.display, result),
  });
}

function showAdded(display: Display, result: Formatted<MemberAddResponse>, name: string, peerUrls: string): void {
  const { header, member } = result.response;
  const role = member?.isLearner === true ? " as learner " : " ";
  display.show({
    simple: () => `Member ${padded(member?.ID ?? 0n)} added${role}to cluster ${padded(header?.clusterId ?? 0n)}\n`,
    ...memberFormatters(display, result),
  });
  if (display.format === "simple") print(newMemberSettings(result.response, name, peerUrls));
}

/** Returns the environment variables with which to start the new member. */
function newMemberSettings({ member, members }: MemberAddResponse, name: string, peerUrls: string): string {
  // URLs with the same name would count as one member's. A joining member identifies its peers by their URLs.
  const nameOf = (one: Member): string =>
    one.ID === member?.ID ? name : one.replacedBy !== 0n && one.name === name ? `${name}-old` : one.name;
  const cluster = members.flatMap((one) => one.peerURLs.map((url) => `${nameOf(one)}=${url}`));
  // Within double quotes, a shell and systemd both read these escapes.
  const literal = (text: string): string => quoteText(text).replace(/[$`]/g, "\\$&");
  return (
    `\nETCD_NAME=${literal(name)}\nETCD_INITIAL_CLUSTER=${literal(cluster.join(","))}\n` +
    `ETCD_INITIAL_ADVERTISE_PEER_URLS=${literal(peerUrls)}\nETCD_INITIAL_CLUSTER_STATE="existing"\n`
  );
}

function memberIdArgument(args: readonly string[]): bigint {
  if (args.length !== 1) throw badArguments("member ID is not provided");
  try {
    return parseInteger(args[0]!, 16, true);
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    throw badArguments(`bad member ID arg (${error.message}), expecting ID in Hex`);
  }
}

/** `outcome` is the phrase for the confirmation message, such as "removed from". */
async function changeMember<Request>(
  invocation: Invocation<Flags>,
  method: Method<Request, MembershipResponse>,
  request: NoInfer<Request> & { readonly ID: bigint },
  outcome: string,
): Promise<void> {
  const session = await Session.of(invocation);
  const result = await orFail(session.callOnce(formatted(method), request));
  const clusterId = result.response.header?.clusterId ?? 0n;
  session.display.show({
    simple: () => `Member ${padded(request.ID)} ${outcome} cluster ${padded(clusterId)}\n`,
    ...memberFormatters(session.display, result),
  });
}

const memberRemoveCommand = command({
  use: "remove <member ID>",
  short: "Takes a member out of the cluster permanently",
  run: async (invocation) => {
    const ID = memberIdArgument(invocation.args);
    await changeMember(invocation, clusterRpc.MemberRemove, { ID }, "removed from");
  },
});

const memberUpdateCommand = command({
  use: "update <member ID>",
  short: "Replaces a member's peer URLs",
  flags: { "peer-urls": peerUrlsFlag },
  run: async (invocation) => {
    const ID = memberIdArgument(invocation.args);
    const peerURLs = peerUrlsOf(invocation.flags["peer-urls"]);
    await changeMember(invocation, clusterRpc.MemberUpdate, { ID, peerURLs }, "updated in");
  },
});

const memberPromoteCommand = command({
  use: "promote <member ID>",
  short: "Gives a learner a vote, provided that it has caught up with the leader",
  run: async (invocation) => {
    const ID = memberIdArgument(invocation.args);
    await changeMember(invocation, clusterRpc.MemberPromote, { ID }, "promoted in");
  },
});

const memberDrainCommand = command({
  use: "drain <member ID>",
  short: "Moves leadership and clients away from a member",
  long: "Moves leadership and clients away from a member, until it is undrained or restarts. It still votes and replicates.\n",
  isExtension: true,
  run: async (invocation) => {
    const id = memberIdArgument(invocation.args);
    await changeDrain(await Session.of(invocation), id, "Drain");
  },
});

const memberUndrainCommand = command({
  use: "undrain <member ID>",
  short: "Returns a drained member to service",
  isExtension: true,
  run: async (invocation) => {
    const id = memberIdArgument(invocation.args);
    await changeDrain(await Session.of(invocation), id, "Undrain");
  },
});

function statusOf({ ID, name, replacedBy }: Member, members: readonly Member[]): string {
  const status = name === "" ? "unstarted" : "started";
  if (replacedBy !== 0n) return `${status} (being replaced)`;
  const old = members.find((other) => other.replacedBy === ID && ID !== 0n);
  return old === undefined ? status : `${status} (replacing ${old.ID.toString(16)})`;
}

function memberTable(members: readonly Member[]): Table {
  return {
    titles: ["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"],
    rows: members.map((member) => [
      member.ID.toString(16),
      statusOf(member, members),
      member.name,
      member.peerURLs.join(","),
      member.clientURLs.join(","),
      String(member.isLearner),
    ]),
  };
}

function memberFieldLines(display: Display, { header, members }: MembershipResponse): string {
  const blocks = members.map(({ ID, name, peerURLs, clientURLs, isLearner, replacedBy }) => {
    const replaced = replacedBy === 0n ? "" : `"ReplacedBy" : ${display.memberId(replacedBy)}\n`;
    const urls = [
      ...peerURLs.map((url) => `"PeerURL" : ${quoteText(url)}\n`),
      ...clientURLs.map((url) => `"ClientURL" : ${quoteText(url)}\n`),
    ];
    return `"ID" : ${display.memberId(ID)}\n"Name" : ${quoteText(name)}\n${urls.join("")}"IsLearner" : ${isLearner}\n${replaced}\n`;
  });
  return display.header(header) + blocks.join("");
}

const memberListCommand = command({
  use: "list",
  short: "Shows the ID, name and URLs of each member",
  long: `Shows the ID, name and URLs of each member.

The other member commands take the hexadecimal ID in the first column. A member that was added but has never run
is "unstarted". The last column is true for a learner.`,
  examples: {
    "Show the members, with column titles": "etcdctl member list -w table",
    "Ask a member that has lost its quorum": "etcdctl member list --consistency s",
  },
  flags: { consistency: consistencyFlag },
  run: async (invocation) => {
    const linearizable = !isSerializable(invocation.flags.consistency);
    const session = await Session.of(invocation);
    const { display } = session;
    const result = await orFail(session.callOnce(formatted(clusterRpc.MemberList), { linearizable }));
    const table = memberTable(result.response.members);
    display.show({
      simple: () => table.rows.map((row) => `${row.join(", ")}\n`).join(""),
      fields: () => memberFieldLines(display, result.response),
      table: () => table,
      ...memberFormatters(display, result),
    });
  },
});

export const memberCommand = command({
  use: "member <subcommand>",
  short: "Shows and changes which members form the cluster",
  group: "cluster",
  commands: [
    memberAddCommand,
    memberRemoveCommand,
    memberUpdateCommand,
    memberListCommand,
    memberPromoteCommand,
    memberReplaceCommand,
    memberDrainCommand,
    memberUndrainCommand,
  ],
});
