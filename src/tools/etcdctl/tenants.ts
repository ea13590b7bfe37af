/**
 * etcdctl quota, rate and the role inclusion commands (etcd-ts extensions). A cluster accepts these tenant settings only
 * if all its members run etcd-ts.
 */
import { quoteBytes } from "../../platform/base/index.js";
import {
  badArguments,
  bytesOf,
  command,
  print,
  printable,
  printError,
  sizeFlag,
  textOf,
  boolFlag,
  uintFlag,
} from "../cli/index.js";
import type { Invocation, Command, Flags } from "../cli/index.js";
import { tenantsRpc, type TenantListResponse, type TenantSettingInit } from "../../proto/index.js";
import { formatted } from "./display.js";
import { orFail, Session } from "./session.js";

function requireArgCount(args: readonly string[], count: number, what: string): void {
  if (args.length !== count) throw badArguments(`this command requires ${what}`);
}

/** Applies a change and prints `done`. */
async function change(
  invocation: Invocation<Flags>,
  setting: TenantSettingInit,
  remove: boolean,
  done: string,
): Promise<void> {
  const session = await Session.of(invocation);
  await orFail(session.callOnce(tenantsRpc.Change, { setting, remove }));
  print(`${printable(done)}\n`);
}

/** Fetches all settings and shows the rows that `rowsOf` derives from them. */
async function list(
  invocation: Invocation<Flags>,
  titles: readonly string[],
  rowsOf: (response: TenantListResponse) => readonly (readonly string[])[],
): Promise<void> {
  requireArgCount(invocation.args, 0, "no arguments");
  const session = await Session.of(invocation);
  const { response, formatters } = await orFail(session.callOnce(formatted(tenantsRpc.List), {}));
  const rows = rowsOf(response).map((row) => row.map((cell) => printable(cell)));
  session.display.show({
    simple: () => rows.map((row) => `${row.join(", ")}\n`).join(""),
    table: () => ({ titles, rows }),
    ...formatters,
  });
}

// quota

const limitNames = ["keys", "bytes"] as const;

const quotaSetCommand = command({
  use: "set <prefix>",
  short: "Sets the quota of a prefix, replacing both of its limits",
  flags: {
    keys: uintFlag("Maximum number of keys; 0 means unlimited"),
    bytes: sizeFlag("Maximum total size of keys and values, such as 5000, 50MB or 2GiB; 0 means unlimited"),
  },
  run: async (invocation) => {
    requireArgCount(invocation.args, 1, "a prefix");
    const { flags } = invocation;
    const prefix = bytesOf(invocation.args[0]!);
    const session = await Session.of(invocation);
    const { settings } = await orFail(session.callOnce(tenantsRpc.List, {}));
    const previous = settings.find(({ quota }) => quota !== undefined && prefix.equals(quota.prefix))?.quota;
    await orFail(session.callOnce(tenantsRpc.Change, { setting: { quota: { prefix, ...flags } } }));
    const limits = limitNames.map((name) => `${flags[name] || "unlimited"} ${name}`);
    print(`Quota of ${printable(textOf(prefix))} set: ${limits.join(", ")}\n`);
    if (prefix.length === 0)
      printError('Warning: the prefix is empty, so this quota limits all keys; to undo it, run quota delete ""\n');
    for (const name of limitNames) {
      const limit = previous?.[name] ?? 0;
      if (limit > 0 && flags[name] === 0)
        printError(
          `Warning: removed the limit of ${limit} ${name}; to keep it, repeat the command with --${name}=${limit}\n`,
        );
    }
  },
});

const quotaDeleteCommand = command({
  use: "delete <prefix>",
  short: "Removes the quota of a prefix",
  run: async (invocation) => {
    requireArgCount(invocation.args, 1, "a prefix");
    const prefix = bytesOf(invocation.args[0]!);
    await change(invocation, { quota: { prefix } }, true, `Quota of ${textOf(prefix)} deleted`);
  },
});

const usageText = (used: number, max: number): string => (max === 0 ? String(used) : `${used} of ${max}`);

const quotaListCommand = command({
  use: "list",
  short: "Lists quotas and their current usage",
  run: (invocation) =>
    list(invocation, ["prefix", "keys", "bytes"], ({ settings, usage }) =>
      settings
        .flatMap(({ quota }) => quota ?? [])
        .map(({ prefix, keys, bytes }, i) => {
          const used = usage[i]!;
          return [quoteBytes(prefix), `${usageText(used.keys, keys)} keys`, `${usageText(used.bytes, bytes)} bytes`];
        }),
    ),
});

export const quotaCommand: Command = command({
  use: "quota <subcommand>",
  short: "Manages storage quotas of prefixes",
  isExtension: true,
  commands: [quotaSetCommand, quotaListCommand, quotaDeleteCommand],
});

// rate

const rateFlags = { "for-user": boolFlag("Treat the name as a user instead of a key prefix") };

function rateSubject(name: string, isUser: boolean): { user: string } | { prefix: Uint8Array } {
  return isUser ? { user: textOf(bytesOf(name)) } : { prefix: bytesOf(name) };
}

const rateSetCommand = command({
  use: "set <prefix or user> <requests per second>",
  short: "Sets the rate limit of a prefix or user, which applies per member",
  flags: rateFlags,
  run: async (invocation) => {
    requireArgCount(invocation.args, 2, "a prefix or user, and the number of requests per second");
    const [name = "", perSecond = ""] = invocation.args;
    if (!/^[1-9]\d{0,8}$/.test(perSecond))
      throw badArguments(
        `invalid rate ${JSON.stringify(perSecond)}: expected a positive number of requests per second`,
      );
    const rate = { ...rateSubject(name, invocation.flags["for-user"]), perSecond: Number(perSecond) };
    await change(invocation, { rate }, false, `Rate of ${name} set`);
  },
});

const rateDeleteCommand = command({
  use: "delete <prefix or user>",
  short: "Removes a rate limit",
  flags: rateFlags,
  run: async (invocation) => {
    requireArgCount(invocation.args, 1, "a prefix or user");
    const name = invocation.args[0]!;
    await change(
      invocation,
      { rate: rateSubject(name, invocation.flags["for-user"]) },
      true,
      `Rate of ${name} deleted`,
    );
  },
});

const rateListCommand = command({
  use: "list",
  short: "Lists the rate limits that were set with this command",
  run: (invocation) =>
    list(invocation, ["type", "name", "rate"], ({ settings }) =>
      settings
        .flatMap(({ rate }) => rate ?? [])
        .map(({ user, prefix, perSecond }) => {
          const [type, name] = user === "" ? ["prefix", quoteBytes(prefix)] : ["user", user];
          return [type, name, `${perSecond} per second`];
        }),
    ),
});

export const rateCommand: Command = command({
  use: "rate <subcommand>",
  short: "Manages rate limits of prefixes and users",
  isExtension: true,
  commands: [rateSetCommand, rateListCommand, rateDeleteCommand],
});

// role

function inclusionCommand(use: string, short: string, remove: boolean): Command {
  return command({
    use: `${use} <role name> <included role name>`,
    short,
    isExtension: true,
    run: async (invocation) => {
      requireArgCount(invocation.args, 2, "two roles");
      const [role = "", included = ""] = invocation.args;
      const done = `Role ${role} ${remove ? "no longer includes" : "includes"} role ${included}`;
      await change(invocation, { inclusion: { role, included } }, remove, done);
    },
  });
}

const anonymousCommand = command({
  use: "anonymous [role name]",
  short: "Grants a role to unauthenticated clients; without a name, revokes it",
  isExtension: true,
  run: async (invocation) => {
    if (invocation.args.length > 1) requireArgCount(invocation.args, 1, "at most one role");
    const [role] = invocation.args;
    const done = `Callers without credentials have ${role === undefined ? "no role" : `role ${role}`}`;
    await change(invocation, { anonymous: { role: role ?? "" } }, role === undefined, done);
  },
});

const inclusionsCommand = command({
  use: "inclusions",
  short: "Lists role inclusions and the role of unauthenticated clients",
  isExtension: true,
  run: (invocation) =>
    list(invocation, ["role", "included"], ({ settings }) => [
      ...settings.flatMap(({ inclusion }) => (inclusion === undefined ? [] : [[inclusion.role, inclusion.included]])),
      ...settings.flatMap(({ anonymous }) => (anonymous === undefined ? [] : [["(anonymous)", anonymous.role]])),
    ]),
});

/** Additional subcommands of `role`. */
export const roleExtensionCommands: readonly Command[] = [
  inclusionCommand("include", "Adds the permissions of another role to a role", false),
  inclusionCommand("exclude", "Removes a role inclusion", true),
  anonymousCommand,
  inclusionsCommand,
];
