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
  lease: stringFlag(
    "Delete the key when this lease ends. The ID is hexadecimal, as lease grant prints it; 0 means no lease",
    "0",
  ),
  "prev-kv": boolFlag("Also print the key and value that this put replaces"),
  "ignore-value": boolFlag("Keep the value and change only the lease. The key must exist"),
  "ignore-lease": boolFlag("Keep the key attached to its lease. The key must exist"),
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
  use: "put <key> [value]",
  short: "Creates a key or replaces its value",
  long: `Creates a key or replaces its value.

Without <value>, the value is all of standard input, including a final newline. A put detaches the key from its
lease, unless you pass --lease or --ignore-lease.`,
  examples: {
    "Set a key": "etcdctl put config/color blue",
    "Store a file": "etcdctl put config/hosts < /etc/hosts",
    "End the flags with -- if the key or value starts with a dash": "etcdctl put -- config/offset -5",
  },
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
