/** etcdctl put. The txn command reuses its argument parsing and output. */
import {
  badArguments,
  bytesOf,
  command,
  FlagError,
  parseInteger,
  readInput,
  stringFlag,
  boolFlag,
} from "../cli/index.js";
import type { Values } from "../cli/index.js";
import { kvRpc, type PutRequestInit, type PutResponse } from "../../proto/index.js";
import { formatted, type Display } from "./display.js";
import { orFail, Session } from "./session.js";

export const putFlags = {
  lease: stringFlag("lease ID (in hexadecimal) to attach to the key", "0"),
  "prev-kv": boolFlag("return the previous key-value pair before modification"),
  "ignore-value": boolFlag("updates the key using its current value"),
  "ignore-lease": boolFlag("updates the key using its current lease"),
};

const argumentsMessage = "put command needs 1 argument and input from stdin or 2 arguments";

export function putRequest(args: readonly string[], flags: Values<typeof putFlags>): PutRequestInit {
  const [key, given] = args;
  if (key === undefined) throw badArguments(argumentsMessage);
  const ignoreValue = flags["ignore-value"];
  if (ignoreValue && given !== undefined)
    throw badArguments("put command needs only 1 argument when 'ignore-value' is set");
  const value = ignoreValue ? "" : (given ?? readInput());
  if (!ignoreValue && given === undefined && value === "") throw badArguments(argumentsMessage);
  return {
    key: bytesOf(key),
    value: bytesOf(value),
    lease: leaseArgument(flags.lease, "bad lease ID"),
    prevKv: flags["prev-kv"],
    ignoreValue,
    ignoreLease: flags["ignore-lease"],
  };
}

/** Parses a hexadecimal lease ID. `what` starts the error message. */
export function leaseArgument(given: string, what: string): bigint {
  try {
    return parseInteger(given, 16);
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    throw badArguments(`${what} (${error.message}), expecting ID in Hex`);
  }
}

export function putLines(display: Display, { prevKv }: PutResponse): string {
  return `OK\n${prevKv === undefined ? "" : display.keyLines(prevKv)}`;
}

export function putFieldLines(display: Display, { header, prevKv }: PutResponse): string {
  return display.header(header) + (prevKv === undefined ? "" : display.keyFields("Prev", prevKv));
}

export const putCommand = command({
  use: "put [options] <key> <value> (<value> can also be given from stdin)",
  short: "Puts the given key into the store",
  long: `
Puts the given key into the store.

When <value> begins with '-', <value> is interpreted as a flag.
Insert '--' for workaround:

$ put <key> -- <value>
$ put -- <key> <value>

If <value> isn't given as a command line argument and '--ignore-value' is not specified,
this command tries to read the value from standard input.

If <lease> isn't given as a command line argument and '--ignore-lease' is not specified,
this command tries to read the value from standard input.

For example,
$ cat file | put <key>
will store the content of the file to <key>.
`,
  group: "kv",
  flags: putFlags,
  run: async (invocation) => {
    const request = putRequest(invocation.args, invocation.flags);
    const session = await Session.of(invocation);
    const { display } = session;
    const { response, formatters } = await orFail(session.callOnce(formatted(kvRpc.Put), request));
    display.show({
      simple: () => putLines(display, response),
      fields: () => putFieldLines(display, response),
      ...formatters,
    });
  },
});
