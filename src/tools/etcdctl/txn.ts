/** etcdctl txn: reads compares and requests from standard input, one per line. */
import { clampToSafeInteger } from "../../platform/base/index.js";
import { badArguments, command, CommandError, ExitCode, FlagError, FlagSet, print, readLine } from "../cli/index.js";
import { printError, boolFlag, bytesOf, parseInteger, quoted, type Flags, type Values } from "../cli/index.js";
import {
  CompareResult,
  comparison,
  deleteOp,
  kvRpc,
  putOp,
  rangeOp,
  RangeResponseDescriptor,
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

type Operand = NonNullable<CompareInit["targetUnion"]>;

const decimal = (text: string): number => clampToSafeInteger(parseInteger(text, 10));

/** The properties of a key that can be compared. `parse` throws FlagError for an invalid number. */
const targets: readonly { readonly names: readonly string[]; parse(text: string): Operand }[] = [
  { names: ["value", "val"], parse: (text) => ({ case: "value", value: bytesOf(text) }) },
  { names: ["version", "ver"], parse: (text) => ({ case: "version", value: decimal(text) }) },
  { names: ["create", "c"], parse: (text) => ({ case: "createRevision", value: decimal(text) }) },
  { names: ["mod", "m"], parse: (text) => ({ case: "modRevision", value: decimal(text) }) },
  { names: ["lease"], parse: (text) => ({ case: "lease", value: parseInteger(text, 16) }) },
];

const operators = new Map([
  ["=", CompareResult.EQUAL],
  ["!=", CompareResult.NOT_EQUAL],
  ["<", CompareResult.LESS],
  [">", CompareResult.GREATER],
]);

const malformed = (line: string, detail = ""): CommandError => invalid(`malformed comparison: ${line}${detail}`);

/** Splits `name("key") operator "value"` into its parts, and ignores any text after them. */
function splitCompare(line: string): { name: string; key: string; operator: string; value: string } {
  const open = line.indexOf("(");
  if (open < 0) throw malformed(line);
  const name = line.slice(0, open);
  const incomplete = (key = "", operator = ""): CommandError =>
    malformed(line, `; got ${name}(${quoted(key)}) ${operator} ""`);
  const key = scanQuoted(line, open + 1);
  if (key === undefined) throw incomplete();
  const [, operator = "", rest = ""] = /^\)\s*(\S+)(.*)/s.exec(line.slice(key.end)) ?? [];
  const value = scanQuoted(rest, 0);
  if (value === undefined) throw incomplete(key.text, operator);
  return { name, key: key.text, operator, value: value.text };
}

/** Parses one compare, such as `mod("key") > "0"`. */
export function parseCompare(line: string): CompareInit {
  const { name, key, operator, value } = splitCompare(line);
  const target = targets.find(({ names }) => names.includes(name));
  if (target === undefined) throw malformed(line, ` (unknown target ${name})`);
  let operand: Operand;
  try {
    operand = target.parse(value);
  } catch (error) {
    throw error instanceof FlagError ? invalid(`invalid txn compare request: ${line}`) : error;
  }
  const result = operators.get(operator);
  if (result === undefined) throw malformed(line, ` (unknown operator ${operator})`);
  return comparison(bytesOf(key), operand, result);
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
