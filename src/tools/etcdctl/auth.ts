/** etcdctl auth, user and role: authentication and access control. */
import { prefixEnd, quoteBytes, quoteText } from "../../platform/base/index.js";
import type { EtcdClient } from "../../client/index.js";
import {
  badArguments,
  promptPassword,
  bytesOf,
  command,
  print,
  printError,
  readLineOrRest,
  stringFlag,
  textOf,
  boolFlag,
} from "../cli/index.js";
import type { Invocation, Command, Flags, Values } from "../cli/index.js";
import { ErrRootRoleNotExist } from "../../proto/errors/index.js";
import { authRpc, PermissionType, PermissionTypeDescriptor, type Method } from "../../proto/index.js";
import type { Permission, ResponseHeader } from "../../proto/index.js";
import { formatted, type Display } from "./display.js";
import { orFail, Session } from "./session.js";
import { roleExtensionCommands } from "./tenants.js";

function requireArgCount(args: readonly string[], count: number, text: string): void {
  if (args.length !== count) throw badArguments(text);
}

type WithHeader = { readonly header: ResponseHeader | undefined };

/** Calls an Auth method and prints its response. If `fields` is omitted, the "fields" format prints only the header. */
async function callAndPrint<Request, Response extends WithHeader>(
  invocation: Invocation<Flags>,
  method: Method<Request, Response>,
  request: NoInfer<Request>,
  simple: (response: Response) => string,
  fields: (response: Response) => string = () => "",
): Promise<void> {
  const session = await Session.of(invocation);
  const client = await session.connect();
  const { response, formatters } = await orFail(client.invoke(formatted(method), request));
  const { display } = session;
  display.show({
    simple: () => simple(response),
    fields: () => display.header(response.header) + fields(response),
    ...formatters,
  });
}

// auth

const statusCommand = command({
  use: "status",
  short: "Shows whether clients must log in, and the revision of the users and roles",
  run: async (invocation) => {
    requireArgCount(invocation.args, 0, "auth status command does not accept any arguments");
    const session = await Session.of(invocation);
    // Like etcd's client, this does not retry.
    const { response, formatters } = await orFail(
      session.callOnce(formatted(authRpc.AuthStatus), {}, { isRepeatable: false }),
    );
    session.display.show({
      simple: () => `Authentication Status: ${response.enabled}\nAuthRevision: ${response.authRevision}\n`,
      ...formatters,
    });
  },
});

const enableCommand = command({
  use: "enable",
  short: "Makes clients log in, and enforces their permissions",
  long: `Makes clients log in, and enforces their permissions.

The user root must exist. If it lacks the role root, it is granted that role first.`,
  examples: {
    "Create root and turn authentication on": [
      'echo "$PASSWORD" | etcdctl user add root --interactive=false',
      "etcdctl auth enable",
    ],
  },
  run: async (invocation) => {
    requireArgCount(invocation.args, 0, "auth enable command does not accept any arguments");
    const session = await Session.of(invocation);
    const client = await session.connect();
    const { deadline } = session;
    const enable = (): Promise<unknown> => client.invoke(authRpc.AuthEnable, {}, { deadline });
    try {
      await enable();
    } catch (error) {
      if (!(error instanceof ErrRootRoleNotExist)) await orFail(Promise.reject(error));
      await orFail(client.invoke(authRpc.RoleAdd, { name: "root" }));
      await orFail(client.invoke(authRpc.UserGrantRole, { user: "root", role: "root" }));
      await orFail(enable());
    }
    print("Authentication Enabled\n");
  },
});

const disableCommand = command({
  use: "disable",
  short: "Gives every client full access without a login. Users and roles are kept",
  run: async (invocation) => {
    requireArgCount(invocation.args, 0, "auth disable command does not accept any arguments");
    const session = await Session.of(invocation);
    await orFail(session.callOnce(authRpc.AuthDisable, {}));
    print("Authentication Disabled\n");
  },
});

export const authCommand = command({
  use: "auth <subcommand>",
  short: "Turns authentication on or off",
  group: "auth",
  commands: [enableCommand, disableCommand, statusCommand],
});

// user

const userAddFlags = {
  interactive: boolFlag("Prompt for the password twice. If false, read it, as one word, from standard input", true),
  "new-user-password": stringFlag("Password of the user. Other local users can see it in the process list"),
  "no-password": boolFlag(
    "Set no password, so that the user can log in only with a client certificate that has its name as the CN",
  ),
};

/** Reads a new password: interactively with confirmation, or from standard input. */
function readNewPassword(name: string, isInteractive: boolean): string {
  if (!isInteractive) {
    const line = readLineOrRest().trim();
    // etcd takes the first word. Taking the whole line instead would lock out scripts that log in with that word.
    if (/\s/.test(line))
      throw badArguments("a password on standard input must be one word; enter others at the prompt");
    return line;
  }
  const password = promptPassword(`Password of ${name}: `);
  if (password === "") throw badArguments("empty password");
  if (promptPassword(`Type password of ${name} again for confirmation: `) !== password)
    throw badArguments("given passwords are different");
  return password;
}

function warnIfEmpty(name: string, password: string): void {
  if (password === "")
    printError(
      `Warning: the password is empty, so etcd-ts rejects logins as ${name}, but etcd may accept them from anyone\n`,
    );
}

function parseNewUser(given: string, flags: Values<typeof userAddFlags>): { name: string; password: string } {
  if (flags["no-password"]) return { name: given, password: "" };
  if (flags["new-user-password"] !== "") return { name: given, password: flags["new-user-password"] };
  const colon = given.indexOf(":");
  if (colon === -1) return { name: given, password: readNewPassword(given, flags.interactive) };
  if (colon === 0) throw badArguments("empty user name is not allowed");
  return { name: given.slice(0, colon), password: given.slice(colon + 1) };
}

const userAddCommand = command({
  use: "add <user name>[:password]",
  short: "Creates a user, who has no roles at first",
  flags: userAddFlags,
  run: async (invocation) => {
    requireArgCount(invocation.args, 1, "user add command requires user name as its argument");
    const { name, password } = parseNewUser(invocation.args[0]!, invocation.flags);
    const options = { noPassword: invocation.flags["no-password"] };
    if (!options.noPassword) warnIfEmpty(name, password);
    await callAndPrint(invocation, authRpc.UserAdd, { name, password, options }, () => `User ${name} created\n`);
  },
});

const userDeleteCommand = command({
  use: "delete <user name>",
  short: "Removes a user",
  run: async (invocation) => {
    requireArgCount(invocation.args, 1, "user delete command requires user name as its argument");
    const name = invocation.args[0]!;
    await callAndPrint(invocation, authRpc.UserDelete, { name }, () => `User ${name} deleted\n`);
  },
});

const userGetCommand = command({
  use: "get <user name>",
  short: "Shows a user's roles",
  flags: { detail: boolFlag("Also list the key ranges that each role may read and write") },
  run: async (invocation) => {
    requireArgCount(invocation.args, 1, "user get command requires user name as its argument");
    const name = invocation.args[0]!;
    const session = await Session.of(invocation);
    const client = await session.connect();
    const { response, formatters } = await orFail(client.invoke(formatted(authRpc.UserGet), { name }));
    const { display } = session;
    if (invocation.flags.detail) {
      print(`User: ${name}\n`);
      for (const role of response.roles) {
        print("\n");
        await showRole(client, display, role);
      }
      return;
    }
    display.show({
      simple: () => `User: ${name}\nRoles:${response.roles.map((role) => ` ${role}`).join("")}\n`,
      ...formatters,
    });
  },
});

const userListCommand = command({
  use: "list",
  short: "Prints the name of every user",
  run: async (invocation) => {
    requireArgCount(invocation.args, 0, "user list command requires no arguments");
    const session = await Session.of(invocation);
    const client = await session.connect();
    const { response, formatters } = await orFail(client.invoke(formatted(authRpc.UserList), {}));
    session.display.show({
      simple: () => response.users.map((user) => `${user}\n`).join(""),
      ...formatters,
    });
  },
});

const userPasswordCommand = command({
  use: "passwd <user name>",
  short: "Sets a user's password",
  flags: {
    interactive: boolFlag("Prompt for the password twice. If false, read it, as one word, from standard input", true),
  },
  run: async (invocation) => {
    requireArgCount(invocation.args, 1, "user passwd command requires user name as its argument");
    const name = invocation.args[0]!;
    const password = readNewPassword(name, invocation.flags.interactive);
    warnIfEmpty(name, password);
    await callAndPrint(invocation, authRpc.UserChangePassword, { name, password }, () => "Password updated\n");
  },
});

const userGrantRoleCommand = command({
  use: "grant-role <user name> <role name>",
  short: "Gives a user a role's permissions",
  run: async (invocation) => {
    requireArgCount(invocation.args, 2, "user grant command requires user name and role name as its argument");
    const [user = "", role = ""] = invocation.args;
    await callAndPrint(
      invocation,
      authRpc.UserGrantRole,
      { user, role },
      () => `Role ${role} is granted to user ${user}\n`,
    );
  },
});

const userRevokeRoleCommand = command({
  use: "revoke-role <user name> <role name>",
  short: "Takes a role away from a user",
  run: async (invocation) => {
    requireArgCount(invocation.args, 2, "user revoke-role requires user name and role name as its argument");
    const [name = "", role = ""] = invocation.args;
    await callAndPrint(
      invocation,
      authRpc.UserRevokeRole,
      { name, role },
      () => `Role ${role} is revoked from user ${name}\n`,
    );
  },
});

export const userCommand = command({
  use: "user <subcommand>",
  short: "Manages users, their passwords and their roles",
  examples: {
    "Create a user and give it the existing role shop": [
      'echo "$PASSWORD" | etcdctl user add alice --interactive=false',
      "etcdctl user grant-role alice shop",
    ],
    "Show what the user may do": "etcdctl user get alice --detail",
  },
  group: "auth",
  commands: [
    userAddCommand,
    userDeleteCommand,
    userGetCommand,
    userListCommand,
    userPasswordCommand,
    userGrantRoleCommand,
    userRevokeRoleCommand,
  ],
});

// role

function permissionLine({ key, rangeEnd }: Permission): string {
  const [from, to] = [textOf(key), textOf(rangeEnd)];
  if (rangeEnd.length === 0) return `\t${from}\n`;
  const range = to === "\0" ? `[${from}, <open ended>` : `[${from}, ${to})`;
  const isPrefix = key.length > 0 && prefixEnd(key).equals(rangeEnd);
  return `\t${range}${isPrefix ? ` (prefix ${from})` : ""}\n`;
}

function roleLines(role: string, perm: readonly Permission[]): string {
  const all = "\t[, <open ended>\n";
  const lines = (excludedType: number): string => {
    if (role === "root" && perm.length === 0) return all;
    return perm
      .filter(({ permType }) => permType !== excludedType)
      .map(permissionLine)
      .join("");
  };
  const { READ, WRITE } = PermissionType;
  return `Role ${role}\nKV Read:\n${lines(WRITE)}KV Write:\n${lines(READ)}`;
}

async function showRole(client: EtcdClient, display: Display, role: string): Promise<void> {
  const { response, formatters } = await orFail(client.invoke(formatted(authRpc.RoleGet), { role }));
  const typeName = (type: number): string => PermissionTypeDescriptor.byNumber.get(type) ?? String(type);
  const fields = response.perm.map(
    ({ permType, key, rangeEnd }) =>
      `"PermType" :  ${typeName(permType)}\n"Key" : ${quoteBytes(key)}\n"RangeEnd" : ${quoteBytes(rangeEnd)}\n`,
  );
  display.show({
    simple: () => roleLines(role, response.perm),
    fields: () => display.header(response.header) + fields.join(""),
    ...formatters,
  });
}

const roleAddCommand = command({
  use: "add <role name>",
  short: "Creates a role, which has no permissions at first",
  run: async (invocation) => {
    requireArgCount(invocation.args, 1, "role add command requires role name as its argument");
    const name = invocation.args[0]!;
    await callAndPrint(invocation, authRpc.RoleAdd, { name }, () => `Role ${name} created\n`);
  },
});

const roleDeleteCommand = command({
  use: "delete <role name>",
  short: "Removes a role, also from the users who have it",
  run: async (invocation) => {
    requireArgCount(invocation.args, 1, "role delete command requires role name as its argument");
    const role = invocation.args[0]!;
    await callAndPrint(invocation, authRpc.RoleDelete, { role }, () => `Role ${role} deleted\n`);
  },
});

const roleGetCommand = command({
  use: "get <role name>",
  short: "Shows the key ranges that a role may read and write",
  run: async (invocation) => {
    requireArgCount(invocation.args, 1, "role get command requires role name as its argument");
    const role = invocation.args[0]!;
    const session = await Session.of(invocation);
    await showRole(await session.connect(), session.display, role);
  },
});

const roleListCommand = command({
  use: "list",
  short: "Prints the name of every role",
  run: async (invocation) => {
    requireArgCount(invocation.args, 0, "role list command requires no arguments");
    await callAndPrint(
      invocation,
      authRpc.RoleList,
      {},
      ({ roles }) => roles.map((role) => `${role}\n`).join(""),
      ({ roles }) => `"Roles" :${roles.map((role) => ` ${quoteText(role)}`).join("")}\n`,
    );
  },
});

const rangeFlags = {
  prefix: boolFlag("The permission covers every key that starts with <key>"),
  "from-key": boolFlag("The permission covers <key> and every key that sorts after it"),
};

/** Returns the key range of a permission. A range end of "\0" means all keys from `key` onward. */
function permissionRange(args: readonly string[], flags: Values<typeof rangeFlags>): { key: Buffer; rangeEnd: Buffer } {
  const [first = "", end] = args;
  const { prefix, "from-key": fromKey } = flags;
  const zero = Buffer.of(0);
  if (prefix && fromKey && (first === "" || end === undefined))
    throw badArguments("--from-key and --prefix flags are mutually exclusive");
  if (first === "") return { key: zero, rangeEnd: prefix || fromKey ? zero : Buffer.alloc(0) };
  const key = bytesOf(first);
  if (end === undefined) return { key, rangeEnd: prefix ? prefixEnd(key) : fromKey ? zero : Buffer.alloc(0) };
  if (prefix || fromKey) throw badArguments(`unexpected endkey argument with --${prefix ? "prefix" : "from-key"} flag`);
  return { key, rangeEnd: bytesOf(end) };
}

const permissionTypes: Readonly<Record<string, number>> = PermissionType;

const roleGrantCommand = command({
  use: "grant-permission <role name> read|write|readwrite <key> [endkey]",
  short: "Lets a role read or write one key, a prefix or a range",
  long: `Lets a role read or write one key, a prefix or a range.

A range includes <key> and excludes <endkey>.`,
  flags: rangeFlags,
  run: async (invocation) => {
    const [name = "", type = "", ...range] = invocation.args;
    if (range.length === 0)
      throw badArguments("role grant command requires role name, permission type, and key [endkey] as its argument");
    const permType = permissionTypes[type.toUpperCase()];
    if (permType === undefined) throw badArguments(`invalid permission type: ${type}`);
    const perm = { permType, ...permissionRange(range, invocation.flags) };
    await callAndPrint(invocation, authRpc.RoleGrantPermission, { name, perm }, () => `Role ${name} updated\n`);
  },
});

const roleRevokeCommand = command({
  use: "revoke-permission <role name> <key> [endkey]",
  short: "Removes a permission from a role",
  long: `Removes a permission from a role.

Give the key, prefix or range exactly as it was granted. A part of a range cannot be revoked.`,
  flags: rangeFlags,
  run: async (invocation) => {
    const [role = "", ...range] = invocation.args;
    if (range.length === 0)
      throw badArguments("role revoke-permission command requires role name and key [endkey] as its argument");
    const { key, rangeEnd } = permissionRange(range, invocation.flags);
    const end = textOf(rangeEnd);
    const closed = end === "\0" ? `${range[0]!}, <open ended>` : `${range[0]!}, ${end})`;
    const what = end === "" ? `key ${range[0]!}` : `range [${closed}`;
    await callAndPrint(
      invocation,
      authRpc.RoleRevokePermission,
      { role, key, rangeEnd },
      () => `Permission of ${what} is revoked from role ${role}\n`,
    );
  },
});

export const roleCommand: Command = command({
  use: "role <subcommand>",
  short: "Manages roles, which are named sets of permissions on keys",
  examples: {
    "Create a role with full access to one prefix": [
      "etcdctl role add shop",
      "etcdctl role grant-permission shop readwrite shop/ --prefix",
    ],
  },
  group: "auth",
  commands: [
    roleAddCommand,
    roleDeleteCommand,
    roleGetCommand,
    roleListCommand,
    roleGrantCommand,
    roleRevokeCommand,
    ...roleExtensionCommands,
  ],
});
