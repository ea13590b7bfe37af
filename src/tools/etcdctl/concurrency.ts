/** lock and elect: the first key of a prefix has it, each key lives as long as its owner's lease. */
import { prefixEnd, type Environment } from "../../platform/base/index.js";
import { clientText, LeaseSession, type EtcdClient } from "../../client/index.js";
import { bytesOf, command, CommandError, ExitCode, intFlag, textOf, boolFlag } from "../cli/index.js";
import { EtcdError } from "../../proto/errors/index.js";
import { CompareResult, CompareTarget, decodeRangeResponse, decodeTxnResponse } from "../../proto/index.js";
import { encodeRangeRequest, encodeRangeResponse, encodeTxnRequest, EventType } from "../../proto/index.js";
import { SortOrder, SortTarget } from "../../proto/index.js";
import type { KeyValue, RangeRequestInit, RangeResponse, ResponseHeader, TxnResponse } from "../../proto/index.js";
import { showKeys } from "./get.js";
import { runProgram } from "./program.js";
import { Session } from "./session.js";
import { keyWatch } from "./watch.js";

const electionTtl = 60;

async function range(client: EtcdClient, request: RangeRequestInit): Promise<RangeResponse> {
  const responseBytes = await client.call("/etcdserverpb.KV/Range", encodeRangeRequest(request), {
    isRepeatable: true,
  });
  return decodeRangeResponse(responseBytes);
}

/** The keys of a prefix, the first or the last created alone. */
function firstByCreateRevision(prefix: string, sortOrder: number, maxCreateRevision = 0): RangeRequestInit {
  const key = bytesOf(prefix);
  return { key, rangeEnd: prefixEnd(key), sortOrder, sortTarget: SortTarget.CREATE, limit: 1, maxCreateRevision };
}

/** A place in the line for a prefix, held by a lease that is kept alive. */
class Contender {
  readonly key: string;
  /** Settles when the lease has ended, whatever we did. */
  readonly leaseEnded: Promise<void>;
  readonly #client: EtcdClient;
  readonly #prefix: string;
  readonly #lease: bigint;
  #revision = 0;

  private constructor(client: EtcdClient, prefix: string, { id, ended }: LeaseSession) {
    this.#client = client;
    this.#prefix = prefix;
    this.#lease = id;
    this.key = `${prefix}${id.toString(16)}`;
    this.leaseEnded = ended;
  }

  static async open(client: EtcdClient, name: string, ttl: number): Promise<Contender> {
    return new Contender(client, `${name}/`, await LeaseSession.open(client, ttl));
  }

  /** Stands in line, with `value`, until all before it have gone. The header is that of the moment it had its turn. */
  async acquire(value: string): Promise<ResponseHeader | undefined> {
    const key = bytesOf(this.key);
    const put = { key, value: bytesOf(value), lease: this.#lease };
    const { header } = await this.#txn(0, [{ request: { case: "requestPut", value: put } }]);
    this.#revision = header?.revision ?? 0;
    for (;;) {
      const before = firstByCreateRevision(this.#prefix, SortOrder.DESCEND, this.#revision - 1);
      const { kvs, header: now } = await range(this.#client, before);
      const last = kvs[0];
      if (last === undefined) break;
      await waitForDeletion(this.#client, textOf(last.key), now?.revision ?? 0);
    }
    const own = await range(this.#client, { key });
    if (own.kvs.length === 0) throw new CommandError(ExitCode.Error, "mutex: session is expired");
    return own.header;
  }

  async release(): Promise<void> {
    await this.#txn(this.#revision, [{ request: { case: "requestDeleteRange", value: { key: bytesOf(this.key) } } }]);
  }

  /** `success`, if the place's key was created at `revision`. */
  async #txn(revision: number, success: Parameters<typeof encodeTxnRequest>[0]["success"]): Promise<TxnResponse> {
    const { EQUAL } = CompareResult;
    const targetUnion = { case: "createRevision", value: revision } as const;
    const compare = [{ result: EQUAL, target: CompareTarget.CREATE, key: bytesOf(this.key), targetUnion }];
    return decodeTxnResponse(await this.#client.call("/etcdserverpb.KV/Txn", encodeTxnRequest({ compare, success })));
  }
}

/** Waits until a key is deleted, from `revision` on. */
async function waitForDeletion(client: EtcdClient, key: string, revision: number): Promise<void> {
  for await (const { events, canceled, cancelReason } of keyWatch(client, key, revision).responses()) {
    if (events.some(({ type }) => type === EventType.DELETE)) return;
    if (canceled) throw new CommandError(ExitCode.Error, cancelReason);
  }
}

/** Settles at the first SIGINT or SIGTERM; a command that holds something gives it back then. */
function waitForInterrupt(): Promise<"interrupted"> {
  return new Promise((resolve) => {
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => resolve("interrupted"));
  });
}

/** An error of the server ends the command with its text. */
async function withCommandErrors<T>(body: () => Promise<T>): Promise<T> {
  try {
    return await body();
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    throw new CommandError(ExitCode.Error, clientText(error));
  }
}

/** Runs a program while the lock is held; the command ends as it did. */
async function runLocked(program: readonly string[], contender: Contender, environment: Environment): Promise<void> {
  const failure = await runProgram(program, environment);
  await contender.release();
  if (failure !== null) throw new CommandError(failure.code, failure.text);
}

/** Prints the place's key, and holds it until a signal comes. */
async function printHeldKey(
  session: Session,
  client: EtcdClient,
  contender: Contender,
  lostText: string,
): Promise<void> {
  const response = await range(client, { key: bytesOf(contender.key) });
  if (response.kvs.length === 0) throw new CommandError(ExitCode.Error, lostText);
  showKeys(session.display, response, encodeRangeResponse(response));
}

export const lockCommand = command({
  use: "lock <lockname> [exec-command arg1 arg2 ...]",
  short: "Acquires a named lock",
  group: "concurrency",
  flags: { ttl: intFlag("timeout for session", 10) },
  run: async (invocation) => {
    const [name, ...program] = invocation.args;
    if (name === undefined)
      throw new CommandError(ExitCode.BadArgs, "lock takes a lock name argument and an optional command to execute");
    const session = await Session.of(invocation);
    const client = await session.connect();
    const stop = waitForInterrupt();
    await withCommandErrors(async () => {
      const contender = await Contender.open(
        client,
        name,
        invocation.flags.ttl > 0 ? invocation.flags.ttl : electionTtl,
      );
      const acquired = await Promise.race([contender.acquire(""), stop]);
      if (acquired === "interrupted") {
        await contender.release();
        throw new CommandError(ExitCode.Error, "context canceled");
      }
      const lockVariables = { ETCD_LOCK_KEY: contender.key, ETCD_LOCK_REV: String(acquired?.revision ?? 0) };
      if (program.length > 0) return runLocked(program, contender, { ...lockVariables, ...invocation.environment });
      await printHeldKey(session, client, contender, "lock lost on init");
      if ((await Promise.race([stop, contender.leaseEnded])) !== "interrupted")
        throw new CommandError(ExitCode.Error, "session expired");
      await contender.release();
    });
  },
});

/** Each new leader of an election, and each value that it proclaims. */
async function* leaders(client: EtcdClient, name: string): AsyncGenerator<RangeResponse, void, undefined> {
  const prefix = `${name}/`;
  const toRangeResponse = (header: ResponseHeader | undefined, kv: KeyValue): RangeResponse => ({
    header,
    kvs: [kv],
    more: false,
    count: 0,
  });
  for (;;) {
    let { header, kvs } = await range(client, firstByCreateRevision(prefix, SortOrder.ASCEND));
    if (kvs.length === 0) {
      for await (const response of keyWatch(client, prefix, header?.revision ?? 0, true).responses()) {
        const first = response.events.find(({ type }) => type === EventType.PUT)?.kv;
        if (first === undefined) continue;
        kvs = [first];
        header = response.header === undefined ? undefined : { ...response.header, revision: first.modRevision };
        break;
      }
    }
    const leader = kvs[0];
    if (leader === undefined) return;
    yield toRangeResponse(header, leader);
    let isGone = false;
    for await (const response of keyWatch(client, textOf(leader.key), (header?.revision ?? 0) + 1).responses()) {
      for (const { type, kv } of response.events) {
        isGone ||= type === EventType.DELETE;
        if (!isGone && kv !== undefined) yield toRangeResponse(response.header, kv);
      }
      if (isGone) break;
    }
    if (!isGone) return;
  }
}

async function observe(session: Session, client: EtcdClient, name: string): Promise<void> {
  const show = async (): Promise<void> => {
    for await (const response of leaders(client, name))
      showKeys(session.display, response, encodeRangeResponse(response));
  };
  if ((await Promise.race([waitForInterrupt(), show()])) !== "interrupted")
    throw new CommandError(ExitCode.Error, "elect: observer lost");
}

async function campaign(session: Session, client: EtcdClient, name: string, proposal: string): Promise<void> {
  const stop = waitForInterrupt();
  const contender = await Contender.open(client, name, electionTtl);
  if ((await Promise.race([contender.acquire(proposal), stop])) === "interrupted") {
    await contender.release();
    throw new CommandError(ExitCode.Error, "context canceled");
  }
  await printHeldKey(session, client, contender, "elect: session expired");
  if ((await Promise.race([stop, contender.leaseEnded])) !== "interrupted")
    throw new CommandError(ExitCode.Error, "elect: session expired");
  await contender.release();
}

export const electCommand = command({
  use: "elect <election-name> [proposal]",
  short: "Observes and participates in leader election",
  group: "concurrency",
  flags: { listen: boolFlag("observation mode", false, { short: "l" }) },
  run: async (invocation) => {
    const [name, proposal] = invocation.args;
    const fail = (text: string): never => {
      throw new CommandError(ExitCode.BadArgs, text);
    };
    if (name === undefined || invocation.args.length > 2)
      return fail("elect takes one election name argument and an optional proposal argument");
    const session = await Session.of(invocation);
    const client = await session.connect();
    if (proposal === undefined && !invocation.flags.listen) return fail("no proposal argument but -l not set");
    if (proposal !== undefined && invocation.flags.listen) return fail("proposal given but -l is set");
    await withCommandErrors(() =>
      proposal === undefined ? observe(session, client, name) : campaign(session, client, name, proposal),
    );
  },
});
