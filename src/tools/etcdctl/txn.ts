/** etcdctl txn: reads compares and requests from standard input, one per line. */
import { clampToSafeInteger } from "../../platform/base/index.js";
import {
  badArguments,
  command,
  CommandError,
  ExitCode,
  FlagError,
  FlagSet,
  parseInteger,
  print,
  readLine,
} from "../cli/index.js";
import { bytesOf, printError, quoted, boolFlag, type Flags, type Values } from "../cli/index.js";
import {
  CompareResult,
  comparison,
  deleteOp,
  kvRpc,
  putOp,
  rangeOp,
  RangeResponseDescriptor,
  type Operand,
} from "../../proto/index.js";
import { DeleteRangeResponseDescriptor, PutResponseDescriptor, ResponseHeaderDescriptor } from "../../proto/index.js";
import type { CompareInit, RequestOpInit, TxnResponse } from "../../proto/index.js";
import { delFieldLines, delFlags, delLines, delRequest } from "./del.js";
import { formatted, messageJson, type Display } from "./display.js";
import { getFieldLines, getFlags, getLines, getRequest } from "./get.js";
import { putFieldLines, putFlags, putLines, putRequest } from "./put.js";
import { orFail, Session } from "./session.js";
import { scanQuoted, splitWords } from "./words.js";

const invalid = (text: string): CommandError => new CommandError(ExitCode.InvalidInput, text);

/** Reads and parses lines up to the next empty line. */
async function readBlock<T>(prompt: string, parse: (line: string) => T | Promise<T>): Promise<T[]> {
  if (prompt !== "") print(`${prompt}\n`);
  const parsed: T[] = [];
  for (;;) {
    const line = readLine();
    if (line === undefined) throw invalid("EOF");
    if (line.trim() === "") return parsed;
    parsed.push(await parse(line.trim()));
  }
}

const results: Readonly<Record<string, number>> = {
  "=": CompareResult.EQUAL,
  "!=": CompareResult.NOT_EQUAL,
  ">": CompareResult.GREATER,
  "<": CompareResult.LESS,
};

/** Parses one compare, such as `mod("key") > "0"`. */
export function parseCompare(line: string): CompareInit {
  const open = line.indexOf("(");
  if (open === -1) throw invalid(`malformed comparison: ${line}`);
  const target = line.slice(0, open);
  const key = scanQuoted(line, open + 1);
  const middle = key === undefined ? null : /^\)\s*(\S+)\s*/.exec(line.slice(key.end));
  const value = middle === null ? undefined : scanQuoted(line, key!.end + middle[0].length);
  if (key === undefined || middle === null || value === undefined) {
    const got = `${target}(${quoted(key?.text ?? "")}) ${middle?.[1] ?? ""} ${quoted("")}`;
    throw invalid(`malformed comparison: ${line}; got ${got}`);
  }
  const result = results[middle[1]!];
  if (result === undefined) throw invalid(`malformed comparison: ${line} (unknown operator ${middle[1]!})`);
  return comparison(bytesOf(key.text), operand(target, value.text, line), result);
}

function operand(target: string, given: string, line: string): Operand {
  const number = (radix: 10 | 16): bigint => {
    try {
      return parseInteger(given, radix);
    } catch {
      throw invalid(`invalid txn compare request: ${line}`);
    }
  };
  switch (target) {
    case "ver":
    case "version":
      return { case: "version", value: clampToSafeInteger(number(10)) };
    case "c":
    case "create":
      return { case: "createRevision", value: clampToSafeInteger(number(10)) };
    case "m":
    case "mod":
      return { case: "modRevision", value: clampToSafeInteger(number(10)) };
    case "val":
    case "value":
      return { case: "value", value: bytesOf(given) };
    case "lease":
      return { case: "lease", value: number(16) };
    default:
      throw invalid(`malformed comparison: ${line} (unknown target ${target})`);
  }
}

function readFlags<F extends Flags>(line: readonly string[], flags: F): { args: string[]; flags: Values<F> } {
  const set = new FlagSet();
  set.add(flags);
  return { args: set.parse(line), flags: set.values(flags) };
}

/** Parses one request, which has the syntax of the put, get or del command. */
async function parseRequest(line: string): Promise<RequestOpInit> {
  const [name, ...rest] = splitWords(line);
  if (rest.length === 0) throw invalid(`invalid txn compare request: ${line}`);
  const found = ["put", "get", "del"].filter((one) => name !== "" && one.startsWith(name!));
  try {
    if (found[0] === "put") {
      const { args, flags } = readFlags(rest, putFlags);
      return putOp(putRequest(args, flags));
    }
    if (found[0] === "get") {
      const { args, flags } = readFlags(rest, getFlags);
      return rangeOp(getRequest(args, flags));
    }
    if (found[0] === "del") {
      const { args, flags } = readFlags(rest, delFlags);
      return deleteOp(await delRequest(args, flags));
    }
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    printError(`${error.message}\n`);
  }
  throw invalid(`invalid txn request: ${line}`);
}

function txnLines(display: Display, { succeeded, responses }: TxnResponse): string {
  const parts = responses.map(({ response }) => {
    switch (response?.case) {
      case "responsePut":
        return putLines(display, response.value);
      case "responseRange":
        return getLines(display, response.value);
      case "responseDeleteRange":
        return delLines(display, response.value);
      default:
        return "unexpected response\n";
    }
  });
  return `${succeeded ? "SUCCESS" : "FAILURE"}\n${parts.map((part) => `\n${part}`).join("")}`;
}

function txnFieldLines(display: Display, { header, succeeded, responses }: TxnResponse): string {
  const parts = responses.map(({ response }) => {
    switch (response?.case) {
      case "responsePut":
        return putFieldLines(display, response.value);
      case "responseRange":
        return getFieldLines(display, response.value);
      case "responseDeleteRange":
        return delFieldLines(display, response.value);
      default:
        return `"Unknown" : ""\n`;
    }
  });
  return `${display.header(header)}"Succeeded" : ${succeeded}\n${parts.join("")}`;
}

/** Encodes a TxnResponse as Go does, where the oneof of each response is nested in a "Response" field. */
function txnJson({ header, succeeded, responses }: TxnResponse): string {
  const parts = responses.map(({ response }) => {
    switch (response?.case) {
      case "responsePut":
        return `{"response_put":${messageJson(PutResponseDescriptor, response.value)}}`;
      case "responseRange":
        return `{"response_range":${messageJson(RangeResponseDescriptor, response.value)}}`;
      case "responseDeleteRange":
        return `{"response_delete_range":${messageJson(DeleteRangeResponseDescriptor, response.value)}}`;
      case "responseTxn":
        return `{"response_txn":${txnJson(response.value)}}`;
      default:
        return "{}";
    }
  });
  const fields = [
    ...(header === undefined ? [] : [`"header":${messageJson(ResponseHeaderDescriptor, header)}`]),
    ...(succeeded ? ['"succeeded":true'] : []),
    ...(parts.length === 0 ? [] : [`"responses":[${parts.map((part) => `{"Response":${part}}`).join(",")}]`]),
  ];
  return `{${fields.join(",")}}`;
}

export const txnCommand = command({
  use: "txn",
  short: "Compares keys and, depending on the result, runs requests atomically",
  long: `Compares keys and, depending on the result, runs requests atomically.

Standard input has three blocks, with one item per line. Each block ends with an empty line, and may have no items:

  comparisons   such as value("k") = "v", with the operator =, !=, < or >. Instead of value, you can compare
                version, create or mod (revisions), or lease (a hexadecimal ID). A missing key has version 0.
  on success    get, put and del commands, with their usual flags, to run if every comparison holds
  on failure    commands to run otherwise

The output is SUCCESS or FAILURE, followed by the result of each command. The exit code is 0 in both cases.`,
  examples: {
    "Create a key if it does not exist, and read it otherwise":
      "printf '%s\\n' 'version(\"owner\") = \"0\"' '' 'put owner alice' '' 'get owner' '' | etcdctl txn",
  },
  group: "kv",
  flags: { interactive: boolFlag("Print a prompt before each of the three blocks", false, { short: "i" }) },
  run: async (invocation) => {
    if (invocation.args.length !== 0) throw badArguments("txn command does not accept argument");
    const session = await Session.of(invocation);
    const client = await session.connect();
    const prompt = (text: string): string => (invocation.flags.interactive ? text : "");
    const compare = await readBlock(prompt("compares:"), parseCompare);
    const success = await readBlock(prompt("success requests (get, put, del):"), parseRequest);
    const failure = await readBlock(prompt("failure requests (get, put, del):"), parseRequest);
    const { response, formatters } = await orFail(client.invoke(formatted(kvRpc.Txn), { compare, success, failure }));
    session.display.show({
      ...formatters,
      simple: () => txnLines(session.display, response),
      fields: () => txnFieldLines(session.display, response),
      json: () => `${txnJson(response)}\n`,
    });
  },
});
