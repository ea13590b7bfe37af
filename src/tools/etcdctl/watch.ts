/** etcdctl watch, including its interactive mode and running a program for each event. */
import { quoteBytes, type Environment } from "../../platform/base/index.js";
import { clientText, Watch, type EtcdClient } from "../../client/index.js";
import {
  badArguments,
  bytesOf,
  command,
  CommandError,
  ExitCode,
  FlagError,
  FlagSet,
  intFlag,
  print,
  printError,
} from "../cli/index.js";
import { quoted, boolFlag, type Invocation, type Values } from "../cli/index.js";
import {
  ErrCompacted,
  ErrFutureRevision,
  errorOf,
  EtcdError,
  GrpcCode,
  isErrorText,
} from "../../proto/errors/index.js";
import { encodeWatchResponse, EventDescriptor, EventType } from "../../proto/index.js";
import { ResponseHeaderDescriptor } from "../../proto/index.js";
import type { Event, WatchCreateRequestInit, WatchResponse } from "../../proto/index.js";
import { messageJson, type Display } from "./display.js";
import { runProgram } from "./program.js";
import { keyRange } from "./range.js";
import { Session } from "./session.js";
import { splitWords } from "./words.js";

const watchFlags = {
  interactive: boolFlag(
    'Read "watch <key> [flags]" and "progress" lines from standard input, to run several watches at once',
    false,
    { short: "i" },
  ),
  prefix: boolFlag("Watch every key that starts with <key>"),
  rev: intFlag("Begin with the past changes from this revision on. 0 shows only new changes"),
  "prev-kv": boolFlag("Also print the value that each change replaced"),
  "progress-notify": boolFlag("Print the current revision periodically while no watched key changes"),
};

interface WatchSpec {
  readonly request: WatchCreateRequestInit;
  /** Program and arguments to run for each event. Empty if there is none. */
  readonly program: readonly string[];
}

/** Both a range end and --prefix were given. In interactive mode, this error is printed and reading continues. */
class RangeFlagsError extends CommandError {
  constructor() {
    super(ExitCode.BadArgs, "`range_end` and `--prefix` are mutually exclusive");
  }
}

/**
 * Parses the arguments of a watch. `rawArgs` is everything after the word "watch". The key may also come from
 * environment variables.
 */
function parseWatchSpec(
  { rawArgs, args, environment }: Pick<Invocation, "rawArgs" | "args" | "environment">,
  flags: Values<typeof watchFlags>,
): WatchSpec {
  const separator = rawArgs.indexOf("--");
  const program = separator === -1 ? [] : rawArgs.slice(separator + 1);
  if (separator !== -1 && program.length === 0)
    throw badArguments("bad number of arguments (found separator --, but no commands)");
  const typed = args.slice(0, args.length - program.length);
  const { ETCDCTL_WATCH_KEY: fromKey = "", ETCDCTL_WATCH_RANGE_END: fromEnd = "" } = environment;
  if (fromKey !== "" && typed.length > 0)
    throw badArguments("bad number of arguments (found conflicting environment key)");
  const words = fromKey === "" ? typed : [fromKey, ...(fromEnd === "" ? [] : [fromEnd])];
  const [key] = words;
  if (key === undefined) throw badArguments("bad number of arguments");
  // Given more than two arguments, etcd uses only the first.
  const rangeEnd = words.length === 2 ? words[1] : undefined;
  if (rangeEnd !== undefined && flags.prefix) throw new RangeFlagsError();
  const request = {
    ...keyRange(key, rangeEnd, { prefix: flags.prefix, "from-key": false }),
    startRevision: flags.rev,
    prevKv: flags["prev-kv"],
    progressNotify: flags["progress-notify"],
  };
  return { request, program };
}

const typeName = (type: number): string => (type === EventType.PUT ? "PUT" : "DELETE");

function eventLines(display: Display, { type, prevKv, kv }: Event): string {
  const before = prevKv === undefined ? "" : display.keyLines(prevKv);
  return `${typeName(type)}\n${before}${kv === undefined ? "" : display.keyLines(kv)}`;
}

function eventFieldLines(display: Display, { type, prevKv, kv }: Event): string {
  const before = prevKv === undefined ? "" : display.keyFields("Prev", prevKv);
  return `"Type" : ${typeName(type)}\n${before}${kv === undefined ? "" : display.keyFields("", kv)}`;
}

/** Encodes a response like the Go client's WatchResponse struct, whose field names differ from the protobuf's. */
function watchJson({ header, events, compactRevision, canceled, created, cancelReason }: WatchResponse): string {
  const head = header === undefined ? "null" : messageJson(ResponseHeaderDescriptor, header);
  const list =
    events.length === 0 ? "null" : `[${events.map((event) => messageJson(EventDescriptor, event)).join(",")}]`;
  return (
    `{"Header":${head},"Events":${list},"CompactRevision":${compactRevision},"Canceled":${canceled},` +
    `"Created":${created},"CancelReason":${JSON.stringify(cancelReason)}}\n`
  );
}

function cancelText({ compactRevision, cancelReason }: WatchResponse): string {
  if (compactRevision !== 0) return clientText(new ErrCompacted());
  if (isErrorText(cancelReason)) return cancelReason;
  if (cancelReason !== "") return clientText(errorOf(GrpcCode.FailedPrecondition, cancelReason));
  return clientText(new ErrFutureRevision());
}

function show(display: Display, response: WatchResponse): void {
  const { header, events, compactRevision, canceled, created } = response;
  if (canceled) printError(`watch was canceled (${cancelText(response)})\n`);
  const isProgress = events.length === 0 && !canceled && !created && compactRevision === 0;
  if (isProgress && (header?.revision ?? 0) !== 0) print(`progress notify: ${header!.revision}\n`);
  display.show({
    simple: () => events.map((event) => eventLines(display, event)).join(""),
    fields: () => display.header(header) + events.map((event) => eventFieldLines(display, event)).join(""),
    json: () => watchJson(response),
    protobuf: () => encodeWatchResponse({ header, events, compactRevision, canceled, created }),
  });
}

interface Program {
  readonly program: readonly string[];
  readonly environment: Environment;
}

/** Runs the program for one event. If the program fails, the command fails. */
async function runForEvent({ type, kv }: Event, revision: number, { program, environment }: Program): Promise<void> {
  const env = {
    ...environment,
    ETCD_WATCH_REVISION: String(revision),
    ETCD_WATCH_EVENT_TYPE: `"${typeName(type)}"`,
    ETCD_WATCH_KEY: quoteBytes(kv?.key ?? new Uint8Array()),
    ETCD_WATCH_VALUE: quoteBytes(kv?.value ?? new Uint8Array()),
  };
  const failure = await runProgram(program, env);
  if (failure === null) return;
  printError(`command [${program.map(quoted).join(" ")}] error (${failure.text})\n`);
  throw new CommandError(ExitCode.Error);
}

async function follow(display: Display, watch: Watch, forEach: Program): Promise<void> {
  try {
    for await (const response of watch.responses()) {
      if (response.created && !response.canceled) continue;
      show(display, response);
      if (forEach.program.length === 0) continue;
      for (const event of response.events) await runForEvent(event, response.header?.revision ?? 0, forEach);
    }
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    printError(`watch was canceled (${clientText(error)})\n`);
  }
}

/** Interactive mode: starts watches and requests progress as input lines arrive. */
class InteractiveWatches {
  readonly #session: Session;
  readonly #client: EtcdClient;
  readonly #environment: Environment;
  readonly #fail: (error: unknown) => void;
  readonly #watches: Watch[] = [];

  constructor(session: Session, client: EtcdClient, environment: Environment, fail: (error: unknown) => void) {
    this.#session = session;
    this.#client = client;
    this.#environment = environment;
    this.#fail = fail;
  }

  handleLine(line: string): void {
    const [word, ...rest] = splitWords(line);
    if (word === "progress") for (const watch of this.#watches) watch.requestProgress();
    else if (word === undefined) printError(`Invalid command: ${line} (watch and progress supported)\n`);
    else if (word !== "watch") printError(`Invalid command ${line} (only support watch)\n`);
    else if (rest.length === 0 && (this.#environment["ETCDCTL_WATCH_KEY"] ?? "") === "")
      printError(`Invalid command ${line} (command type or key is not provided)\n`);
    else this.#watch(line, rest);
  }

  #watch(line: string, words: readonly string[]): void {
    try {
      const { request, program } = readWatchLine(words, this.#environment);
      const watch = new Watch(this.#client, request);
      this.#watches.push(watch);
      follow(this.#session.display, watch, { program, environment: this.#environment }).catch(this.#fail);
    } catch (error) {
      if (!(error instanceof RangeFlagsError)) throw error;
      printError(`Invalid command ${line} (${error.message})\n`);
    }
  }
}

/** Reads `watch …` and `progress` commands, one per line, until the input ends. */
function interact(session: Session, client: EtcdClient, environment: Environment): Promise<never> {
  return new Promise((_, reject) => {
    const watches = new InteractiveWatches(session, client, environment, reject);
    const read = async (): Promise<void> => {
      const { createInterface } = process.getBuiltinModule("node:readline");
      for await (const line of createInterface({ input: process.stdin })) watches.handleLine(line);
      throw new CommandError(ExitCode.InvalidInput, "error reading watch request line: EOF");
    };
    read().catch(reject);
  });
}

function readWatchLine(rawArgs: readonly string[], environment: Environment): WatchSpec {
  const set = new FlagSet();
  set.add(watchFlags);
  try {
    const args = set.parse(rawArgs);
    return parseWatchSpec({ rawArgs, args, environment }, set.values(watchFlags));
  } catch (error) {
    if (error instanceof FlagError) throw badArguments(error.message);
    throw error;
  }
}

export const watchCommand = command({
  use: "watch <key> [range_end] [flags] [-- program [argument...]]",
  short: "Prints each change to a key, a prefix or a range, until it is interrupted",
  long: `Prints each change to a key, a prefix or a range, until it is interrupted.

A program after -- runs once per change, with the variables ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and
ETCD_WATCH_VALUE, all in double quotes, and ETCD_WATCH_REVISION. If the program fails, the watch ends.

ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END can take the place of the arguments.`,
  examples: {
    "Follow a prefix, with the old and the new values": "etcdctl watch config/ --prefix --prev-kv",
    "Run a program for each change": "etcdctl watch config/ --prefix -- printenv ETCD_WATCH_KEY",
  },
  group: "kv",
  flags: watchFlags,
  run: async (invocation) => {
    const { ETCDCTL_WATCH_KEY: key = "", ETCDCTL_WATCH_RANGE_END: end = "" } = invocation.environment;
    if (key === "" && end !== "")
      throw badArguments(`ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=${quoted(end)}`);
    if (invocation.flags.interactive) {
      const session = await Session.of(invocation);
      return interact(session, await session.connect(), invocation.environment);
    }
    const { request, program } = parseWatchSpec(invocation, invocation.flags);
    const session = await Session.of(invocation);
    const watch = new Watch(await session.connect(), request);
    await follow(session.display, watch, { program, environment: invocation.environment });
    throw new CommandError(ExitCode.Interrupted, "watch is canceled by the server");
  },
});

/** Creates a watch on a key or prefix, for other commands that wait for changes. */
export function keyWatch(client: EtcdClient, key: string, startRevision: number, isPrefix = false): Watch {
  const range = keyRange(key, undefined, { prefix: isPrefix, "from-key": false });
  return new Watch(client, { ...range, key: range.key.length === 0 ? bytesOf(key) : range.key, startRevision });
}
