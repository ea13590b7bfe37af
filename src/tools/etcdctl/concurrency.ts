/**
 * etcdctl lock and elect. Each contender creates a key under a prefix, attached to its own lease. The contender whose
 * key has the lowest create revision holds the lock or is the leader.
 */
import { prefixEnd, type Environment } from "../../platform/base/index.js";
import { clientText, LeaseSession, type EtcdClient } from "../../client/index.js";
import { bytesOf, command, CommandError, ExitCode, intFlag, textOf, boolFlag } from "../cli/index.js";
import { EtcdError } from "../../proto/errors/index.js";
import { CompareResult, CompareTarget, kvRpc } from "../../proto/index.js";
import { encodeTxnRequest, EventType } from "../../proto/index.js";
import { SortOrder, SortTarget } from "../../proto/index.js";
import type { KeyValue, RangeRequestInit, RangeResponse, ResponseHeader, TxnResponse } from "../../proto/index.js";
import { formatRange, showKeys } from "./get.js";
import { runProgram } from "./program.js";
import { Session } from "./session.js";
import { keyWatch } from "./watch.js";

const electionTtl = 60;

const range = (client: EtcdClient, request: RangeRequestInit): Promise<RangeResponse> =>
  client.invoke(kvRpc.Range, request);

/**
 * Builds a request for the oldest (ascending order) or newest (descending order) key under a prefix, by create
 * revision.
 */
function firstByCreateRevision(prefix: string, sortOrder: number, maxCreateRevision = 0): RangeRequestInit {
  const key = bytesOf(prefix);
  return { key, rangeEnd: prefixEnd(key), sortOrder, sortTarget: SortTarget.CREATE, limit: 1, maxCreateRevision };
}

/** One contender in the queue for a lock or election: a key attached to a lease that is kept alive. */
class Contender {
  readonly key: string;
  /** Resolves when the lease ends, for any reason. */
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

  /**
   * Creates the contender's key with `value` and waits until all earlier keys are deleted. Returns the response header
   * from the moment of acquisition.
   */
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

  /** Executes `success` if the create revision of the contender's key equals `revision`. */
  async #txn(revision: number, success: Parameters<typeof encodeTxnRequest>[0]["success"]): Promise<TxnResponse> {
    const { EQUAL } = CompareResult;
    const targetUnion = { case: "createRevision", value: revision } as const;
    const compare = [{ result: EQUAL, target: CompareTarget.CREATE, key: bytesOf(this.key), targetUnion }];
    return this.#client.invoke(kvRpc.Txn, { compare, success });
  }
}

/** Waits until `key` is deleted, watching from `revision`. */
async function waitForDeletion(client: EtcdClient, key: string, revision: number): Promise<void> {
  for await (const { events, canceled, cancelReason } of keyWatch(client, key, revision).responses()) {
    if (events.some(({ type }) => type === EventType.DELETE)) return;
    if (canceled) throw new CommandError(ExitCode.Error, cancelReason);
  }
}

/** Resolves on the first SIGINT or SIGTERM, so that the command can release its lock or resign before it exits. */
function waitForInterrupt(): Promise<"interrupted"> {
  return new Promise((resolve) => {
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => resolve("interrupted"));
  });
}

/** Runs `body` and converts an EtcdError into a CommandError with the same message. */
async function withCommandErrors<T>(body: () => Promise<T>): Promise<T> {
  try {
    return await body();
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    throw new CommandError(ExitCode.Error, clientText(error));
  }
}

/**
 * Runs a program while holding the lock, then releases the lock. If the program failed, the command exits with its
 * code.
 */
async function runLocked(program: readonly string[], contender: Contender, environment: Environment): Promise<void> {
  const failure = await runProgram(program, environment);
  await contender.release();
  if (failure !== null) throw new CommandError(failure.code, failure.text);
}

/** Prints the contender's key. Fails with `lostText` if the key no longer exists. */
async function printHeldKey(
  session: Session,
  client: EtcdClient,
  contender: Contender,
  lostText: string,
): Promise<void> {
  const response = await range(client, { key: bytesOf(contender.key) });
  if (response.kvs.length === 0) throw new CommandError(ExitCode.Error, lostText);
  showKeys(session.display, formatRange(response));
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

/** Yields each new leader of an election, and each value that the leader proclaims. */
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
    for await (const response of leaders(client, name)) showKeys(session.display, formatRange(response));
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
