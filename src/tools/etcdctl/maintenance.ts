/** The cluster maintenance commands of etcdctl: alarm, compaction, defrag, move-leader and downgrade. */
import { clampToSafeInteger, durationText } from "../../platform/base/index.js";
import { clientText, type EtcdClient } from "../../client/index.js";
import {
  badArguments,
  boolFlag,
  command,
  CommandError,
  ExitCode,
  FlagError,
  parseInteger,
  print,
  printError,
} from "../cli/index.js";
import type { Command } from "../cli/index.js";
import { EtcdError } from "../../proto/errors/index.js";
import { AlarmAction, AlarmResponseDescriptor, AlarmTypeDescriptor, kvRpc, maintenanceRpc } from "../../proto/index.js";
import { DowngradeAction, encodeAlarmResponse } from "../../proto/index.js";
import type { AlarmMember, AlarmRequestInit, AlarmResponse } from "../../proto/index.js";
import { formatted, messageFormatters, type Display } from "./display.js";
import { clusterFlag } from "./global-flags.js";
import { targetEndpoints, orFail, Session } from "./session.js";

/** Listing and disarming are both safe to repeat. */
function callAlarm(client: EtcdClient, deadline: number, request: AlarmRequestInit): Promise<AlarmResponse> {
  return orFail(client.invoke(maintenanceRpc.Alarm, request, { deadline, isRepeatable: true }));
}

function showAlarms(display: Display, response: AlarmResponse): void {
  const named = (alarm: number): string => AlarmTypeDescriptor.byNumber.get(alarm) ?? String(alarm);
  const line = ({ memberID, alarm }: AlarmMember): string => {
    const parts = [memberID === 0n ? "" : `memberID:${memberID}`, alarm === 0 ? "" : `alarm:${named(alarm)}`];
    return `${parts.filter((part) => part !== "").join(" ")}\n`;
  };
  const fields = ({ memberID, alarm }: AlarmMember): string =>
    `"MemberID" : ${display.memberId(memberID)}\n"AlarmType" : ${named(alarm)}\n\n`;
  display.show({
    simple: () => response.alarms.map(line).join(""),
    fields: () => display.header(response.header) + response.alarms.map(fields).join(""),
    ...messageFormatters(AlarmResponseDescriptor, response, encodeAlarmResponse(response)),
  });
}

function alarmSubcommand(
  name: string,
  short: string,
  action: (client: EtcdClient, deadline: number) => Promise<AlarmResponse>,
): Command {
  return command({
    use: name,
    short,
    run: async (invocation) => {
      if (invocation.args.length !== 0) throw badArguments(`alarm ${name} command accepts no arguments`);
      const session = await Session.of(invocation);
      const client = await session.connect();
      showAlarms(session.display, await action(client, session.deadline));
    },
  });
}

const listAlarms = (client: EtcdClient, deadline: number): Promise<AlarmResponse> =>
  callAlarm(client, deadline, { action: AlarmAction.GET });

async function disarmAll(client: EtcdClient, deadline: number): Promise<AlarmResponse> {
  const disarmed: AlarmMember[] = [];
  for (const alarm of (await listAlarms(client, deadline)).alarms) {
    const { alarms } = await callAlarm(client, deadline, { action: AlarmAction.DEACTIVATE, ...alarm });
    disarmed.push(...alarms);
  }
  return { header: undefined, alarms: disarmed };
}

export const alarmCommand = command({
  use: "alarm <subcommand>",
  short: "Shows and clears the NOSPACE and CORRUPT alarms, which block writes",
  group: "cluster",
  commands: [
    alarmSubcommand("disarm", "Clears every active alarm. Fix its cause first, or it is raised again", disarmAll),
    alarmSubcommand("list", "Shows each active alarm and the member that it concerns", listAlarms),
  ],
});

export const defragCommand = command({
  use: "defrag",
  short: "Shrinks the database files of running members by releasing their free space",
  long: `Shrinks the database files of running members by releasing their free space.

It handles the endpoints one after another. Only space that a compaction has freed can be released.`,
  examples: {
    "Defragment all members, and allow each five minutes": "etcdctl defrag --cluster --command-timeout 5m",
  },
  group: "cluster",
  persistentFlags: clusterFlag,
  run: async (invocation) => {
    const session = await Session.of(invocation);
    let failures = 0;
    for (const endpoint of await targetEndpoints(session, invocation)) {
      const client = await session.connect([endpoint]);
      const startMs = performance.now();
      const deadline = startMs + session.flags["command-timeout"];
      const took = (): string => `took ${durationText(performance.now() - startMs)}`;
      try {
        await client.invoke(maintenanceRpc.Defragment, {}, { deadline });
        print(`Finished defragmenting etcd member[${endpoint}]. ${took()}\n`);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        printError(`Failed to defragment etcd member[${endpoint}]. ${took()}. (${clientText(error)})\n`);
        failures++;
      }
      client.close();
    }
    if (failures > 0) throw new CommandError(ExitCode.Error);
  },
});

function transfereeArgument(args: readonly string[]): bigint {
  if (args.length !== 1) throw badArguments("move-leader command needs 1 argument");
  try {
    return parseInteger(args[0]!, 16, true);
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    throw badArguments(error.message);
  }
}

export const moveLeaderCommand = command({
  use: "move-leader <member ID>",
  short: "Makes another voting member the leader",
  long: `Makes another voting member the leader.

--endpoints must include the current leader. The ID is hexadecimal, as member list prints it.`,
  group: "cluster",
  run: async (invocation) => {
    const targetID = transfereeArgument(invocation.args);
    const session = await Session.of(invocation);
    const { deadline, display } = session;
    for (const endpoint of session.endpoints) {
      const client = await session.connect([endpoint]);
      const options = { deadline, isRepeatable: true };
      const { header, leader } = await orFail(client.invoke(maintenanceRpc.Status, {}, options));
      if (header?.memberId !== leader) {
        client.close();
        continue;
      }
      const { formatters } = await orFail(client.invoke(formatted(maintenanceRpc.MoveLeader), { targetID }, options));
      const simple = (): string => `Leadership transferred from ${leader.toString(16)} to ${targetID.toString(16)}\n`;
      return display.show({ simple, ...formatters });
    }
    throw badArguments(`no leader endpoint given at [${session.endpoints.join(" ")}]`);
  },
});

function versionArgument(args: readonly string[]): string {
  const problem =
    args.length < 1
      ? "TARGET_VERSION not provided"
      : args.length > 1
        ? "too many arguments"
        : args[0] === ""
          ? "target version not provided"
          : "";
  if (problem !== "") throw badArguments(problem);
  return args[0]!;
}

function downgradeSubcommand(name: string, use: string, short: string, action: number): Command {
  return command({
    use,
    short,
    run: async (invocation) => {
      const version = action === DowngradeAction.CANCEL ? "" : versionArgument(invocation.args);
      const session = await Session.of(invocation);
      const { response, formatters } = await orFail(
        session.callOnce(formatted(maintenanceRpc.Downgrade), { action, version }),
      );
      session.display.show({
        simple: () => `Downgrade ${name} success, cluster version ${response.version}\n`,
        ...formatters,
      });
    },
  });
}

export const downgradeCommand = command({
  use: "downgrade <subcommand>",
  short: "Lowers the cluster version, so that members can run the previous minor release",
  examples: {
    "Check whether the cluster can go back to 3.6": "etcdctl downgrade validate 3.6",
  },
  group: "cluster",
  commands: [
    downgradeSubcommand(
      "validate",
      "validate <version>",
      "Checks whether the cluster can go back to a version, and changes nothing",
      DowngradeAction.VALIDATE,
    ),
    downgradeSubcommand(
      "enable",
      "enable <version>",
      "Lowers the cluster version; then replace the members' binaries one at a time",
      DowngradeAction.ENABLE,
    ),
    downgradeSubcommand(
      "cancel",
      "cancel",
      "Abandons a downgrade, so that the cluster version can rise again",
      DowngradeAction.CANCEL,
    ),
  ],
});

function revisionArgument(given: string): number {
  try {
    return clampToSafeInteger(parseInteger(given, 10));
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    throw new CommandError(ExitCode.Error, error.message);
  }
}

export const compactionCommand = command({
  use: "compaction <revision>",
  short: "Discards the history before a revision",
  long: `Discards the history before a revision.

Current values are kept, but reads and watches at earlier revisions fail from then on. The freed space is reused
for new writes; defrag returns it to the file system.`,
  examples: {
    "Discard all history": [
      "revision=$(etcdctl get any-key -w fields | awk '/^\"Revision\"/ { print $3 }')",
      'etcdctl compaction "$revision"',
    ],
  },
  group: "kv",
  flags: { physical: boolFlag("Return only after the member has deleted the discarded revisions from its database") },
  run: async (invocation) => {
    if (invocation.args.length !== 1) throw badArguments("compaction command needs 1 argument");
    const revision = revisionArgument(invocation.args[0]!);
    const session = await Session.of(invocation);
    await orFail(session.callOnce(kvRpc.Compact, { revision, physical: invocation.flags.physical }));
    print(`compacted revision ${revision}\n`);
  },
});
