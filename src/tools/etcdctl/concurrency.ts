/** etcdctl lock and elect. */
import {
  campaign,
  contenderKey,
  leaders,
  unlock,
  WatchEndedError,
  type ConcurrencyClient,
} from "../../client/concurrency/index.js";
import type { Environment } from "../../platform/base/index.js";
import { clientText, LeaseSession, Watch, type EtcdClient } from "../../client/index.js";
import { badArguments, bytesOf, command, CommandError, ExitCode, intFlag, textOf, boolFlag } from "../cli/index.js";
import { ErrElectionSessionExpired, ErrMutexSessionExpired, EtcdError } from "../../proto/errors/index.js";
import { emptyBytes, EventType, kvRpc, leaseRpc } from "../../proto/index.js";
import type { Display } from "./display.js";
import { formatRange, showKeys } from "./get.js";
import { lockLost, runLockedProgram } from "./locked-program.js";
import { Session } from "./session.js";

const electionTtl = 60;

function concurrencyClient(client: EtcdClient): ConcurrencyClient {
  return {
    isCanceled: false,
    range: (request) => client.invoke(kvRpc.Range, request),
    deleteRange: (request) => client.invoke(kvRpc.DeleteRange, request),
    txn: (request, options) => client.invoke(kvRpc.Txn, request, options),
    grantLease: (request) => client.invoke(leaseRpc.LeaseGrant, request),
    watch: (request) => new Watch(client, request).responses(),
  };
}

/** A contender that holds the lock or is the leader. Its key is attached to a lease that is kept alive. */
interface Holder {
  readonly key: Uint8Array;
  /** The cluster's revision at the moment of acquisition. */
  readonly revision: number;
  readonly lease: LeaseSession;
  /** Prints the key, and releases it on an interrupt. The texts are the errors for a loss before and after printing. */
  hold(display: Display, texts: { readonly keyLost: string; readonly leaseLost: string }): Promise<void>;
}

/** Waits until all earlier contenders are gone. A lock is an election in which every value is empty. */
async function acquire(etcd: EtcdClient, name: Uint8Array, value: Uint8Array, ttl: number): Promise<Holder> {
  const stop = waitForInterrupt();
  const client = concurrencyClient(etcd);
  const lease = await LeaseSession.open(etcd, ttl);
  const key = contenderKey(name, lease.id);
  const release = (): Promise<unknown> => unlock(client, { key });
  const expired = (): CommandError => new CommandError(ExitCode.Error, ErrMutexSessionExpired.message);
  const elected = campaign(client, { name, lease: lease.id, value }).then(
    () => client.range({ key }),
    (error: unknown) => {
      throw error instanceof ErrElectionSessionExpired ? expired() : error;
    },
  );
  const own = await Promise.race([elected, stop]);
  if (own === "interrupted") {
    await release();
    throw new CommandError(ExitCode.Error, "context canceled");
  }
  if (own.kvs.length === 0) throw expired();
  const hold: Holder["hold"] = async (display, { keyLost, leaseLost }) => {
    const response = await client.range({ key });
    if (response.kvs.length === 0) throw new CommandError(ExitCode.Error, keyLost);
    showKeys(display, formatRange(response));
    const watch = new Watch(etcd, { key, startRevision: (response.header?.revision ?? 0) + 1 }, { needsLeader: false });
    const end = await Promise.race([stop, lease.ended, deletionIn(watch)]).finally(() => watch.cancel());
    if (end !== "interrupted") throw new CommandError(ExitCode.Error, leaseLost);
    await release();
  };
  return { key, revision: own.header?.revision ?? 0, lease, hold };
}

const interrupts = ["SIGINT", "SIGTERM"] as const;

/** Resolves on the first SIGINT or SIGTERM, so that the command can release its lock or resign before it exits. */
function waitForInterrupt(): Promise<"interrupted"> {
  return new Promise((resolve) => {
    for (const signal of interrupts) process.once(signal, () => resolve("interrupted"));
  });
}

/** Runs `body` and converts an EtcdError into a CommandError with the same message. */
async function withCommandErrors<T>(body: () => Promise<T>): Promise<T> {
  try {
    return await body();
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    throw new CommandError(ExitCode.Error, error instanceof WatchEndedError ? error.message : clientText(error));
  }
}

/** Resolves when a watched key is deleted. If the watch fails, it never does, and only the lease tells of a loss. */
function deletionIn(watch: Watch): Promise<void> {
  return new Promise((resolve) => {
    const read = async (): Promise<void> => {
      for await (const { events } of watch.responses())
        if (events.some(({ type }) => type === EventType.DELETE)) resolve();
    };
    read().catch(() => {});
  });
}

/**
 * Runs a program while holding the lock, then releases the lock. If the program failed, the command exits with its
 * code.
 */
async function runLocked(
  client: EtcdClient,
  program: readonly string[],
  { key, revision, lease }: Holder,
  callerEnvironment: Environment,
): Promise<void> {
  const environment = { ETCD_LOCK_KEY: textOf(key), ETCD_LOCK_REV: String(revision), ...callerEnvironment };
  // The program decides whether a signal ends it, and holds the lock until then.
  for (const signal of interrupts) process.on(signal, () => {});
  const watch = new Watch(client, { key, startRevision: revision + 1 }, { needsLeader: false });
  const running = runLockedProgram(program, { lease, deleted: deletionIn(watch), environment });
  const failure = await running.finally(() => watch.cancel());
  const { deleted } = await client.invoke(kvRpc.DeleteRange, { key });
  if (failure !== null) throw new CommandError(failure.code, failure.text);
  if (deleted === 0) throw lockLost("its key was deleted before the program had finished");
}

export const lockCommand = command({
  use: "lock <name> [flags] [-- program [argument...]]",
  short: "Waits for a lock, and holds it while a program runs or until it is interrupted",
  long: `Waits for a lock, and holds it while a program runs or until it is interrupted.

Without a program, it prints the key that represents the lock. A program gets that key in ETCD_LOCK_KEY and the
revision at which the lock was acquired in ETCD_LOCK_REV, and etcdctl exits with the program's exit code.

If the lease cannot be renewed or etcdctl is killed, the program and the processes that it has started get SIGTERM,
and then SIGKILL before the lease can expire. If the key is deleted or the lease is revoked, they get SIGKILL at once.
After a lost lock, etcdctl exits with 5.`,
  examples: {
    "Run a job on one host at a time":
      "etcdctl lock locks/report -- sh -c 'echo \"locked at revision $ETCD_LOCK_REV\"'",
  },
  group: "concurrency",
  flags: { ttl: intFlag("Seconds for which the lock stays held if etcdctl crashes or loses its connection", 10) },
  run: async (invocation) => {
    const [name, ...program] = invocation.args;
    if (name === undefined) throw badArguments("lock takes a lock name argument and an optional command to execute");
    const session = await Session.of(invocation);
    const client = await session.connect();
    const ttl = invocation.flags.ttl > 0 ? invocation.flags.ttl : electionTtl;
    await withCommandErrors(async () => {
      const holder = await acquire(client, bytesOf(name), emptyBytes, ttl);
      if (program.length > 0) await runLocked(client, program, holder, invocation.environment);
      else await holder.hold(session.display, { keyLost: "lock lost on init", leaseLost: "session expired" });
    });
  },
});

async function observe(session: Session, client: EtcdClient, name: string): Promise<void> {
  const show = async (): Promise<void> => {
    for await (const { header, kv } of leaders(concurrencyClient(client), bytesOf(name)))
      showKeys(session.display, formatRange({ header, kvs: [kv], more: false, count: 0 }));
  };
  if ((await Promise.race([waitForInterrupt(), show()])) !== "interrupted")
    throw new CommandError(ExitCode.Error, "elect: observer lost");
}

async function lead(session: Session, client: EtcdClient, name: string, proposal: string): Promise<void> {
  const holder = await acquire(client, bytesOf(name), bytesOf(proposal), electionTtl);
  await holder.hold(session.display, { keyLost: "elect: session expired", leaseLost: "elect: session expired" });
}

export const electCommand = command({
  use: "elect <name> [proposal]",
  short: "Campaigns in a leader election, or follows its leader",
  long: `Campaigns in a leader election, or follows its leader.

A candidate waits for the earlier candidates to leave, prints its key and <proposal> once it leads, and resigns
when it is interrupted. If it crashes, the next candidate takes over within 60 seconds.`,
  examples: {
    "Campaign, with this host's name as the proposal": 'etcdctl elect scheduler "$(hostname)"',
    "Follow the leader": "etcdctl elect scheduler --listen",
  },
  group: "concurrency",
  flags: {
    listen: boolFlag("Print the current leader and each later one, without campaigning", false, { short: "l" }),
  },
  run: async (invocation) => {
    const [name, proposal] = invocation.args;
    const fail = (text: string): never => {
      throw badArguments(text);
    };
    if (name === undefined || invocation.args.length > 2)
      return fail("elect takes one election name argument and an optional proposal argument");
    const session = await Session.of(invocation);
    const client = await session.connect();
    if (proposal === undefined && !invocation.flags.listen) return fail("no proposal argument but -l not set");
    if (proposal !== undefined && invocation.flags.listen) return fail("proposal given but -l is set");
    await withCommandErrors(() =>
      proposal === undefined ? observe(session, client, name) : lead(session, client, name, proposal),
    );
  },
});
