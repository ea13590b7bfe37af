/** etcdctl make-mirror: continuously copies keys to another cluster. */
import { quoteBytes } from "../../platform/base/index.js";
import { clientText, type EtcdClient } from "../../client/index.js";
import {
  badArguments,
  bytesOf,
  command,
  CommandError,
  ExitCode,
  intFlag,
  isTerminal,
  print,
  printError,
  standardFiles,
} from "../cli/index.js";
import { stringFlag, textOf, boolFlag, uintFlag } from "../cli/index.js";
import { ErrCompacted, ErrPermissionDenied } from "../../proto/errors/index.js";
import { deleteOp, EventType, kvRpc, putOp, type Event, type KeyValue, type RequestOpInit } from "../../proto/index.js";
import { ProgressBar } from "./load.js";
import { alignKeys, RangeReader } from "../bulk/index.js";
import { MirrorLeases } from "./mirror-leases.js";
import { keyRange } from "./range.js";
import { Session, tlsFrom, userOf } from "./session.js";
import { keyWatch } from "./watch.js";

const reportMs = 30_000;
/** Maximum size of a transaction during the initial copy. A larger key-value pair gets a transaction of its own. */
const copyBytesMax = 1 << 18;
/** Maximum number of surplus keys that a warning names. */
const namedKeysMax = 10;

const pruneFlag = {
  prune: boolFlag("At the start, delete the keys under the destination's prefix that are not in the source"),
};

const rangeOf = (prefix: Buffer): ReturnType<typeof keyRange> =>
  keyRange(textOf(prefix), undefined, { prefix: true, "from-key": false });

const mirrorFlags = {
  prefix: stringFlag("Copy only the keys that start with this prefix"),
  rev: intFlag("Skip the initial copy, and replay the changes from this revision on. Must be above 1 to take effect"),
  "max-txn-ops": uintFlag(
    "Most writes to send to the destination in one transaction. Must not exceed its own --max-txn-ops",
    128,
  ),
  "dest-prefix": stringFlag("Replace --prefix with this prefix in the destination's keys"),
  "no-dest-prefix": boolFlag("Strip --prefix from the destination's keys"),
  "dest-cert": stringFlag("PEM file with the client certificate to present to the destination"),
  "dest-key": stringFlag("PEM file with the private key for --dest-cert"),
  "dest-cacert": stringFlag("PEM file with the CAs that sign the destination's certificates"),
  "dest-insecure-transport": boolFlag(
    "Connect without TLS to a destination that has no scheme, unless another flag configures TLS",
    true,
  ),
  "dest-user": stringFlag(
    "Log in to the destination as this user, given as name or name:password. A missing password is prompted for",
  ),
  "dest-password": stringFlag("Password for --dest-user, whose whole value is then the name"),
};

/** Groups events by revision, in groups of at most `sizeMax`. */
function transactionsOf(events: readonly Event[], sizeMax: number): Event[][] {
  const groups: Event[][] = [];
  for (const event of events) {
    const last = groups.at(-1);
    if (last !== undefined && last.length < sizeMax && last[0]!.kv!.modRevision === event.kv!.modRevision)
      last.push(event);
    else groups.push([event]);
  }
  return groups;
}

/** Copies keys from one cluster to another, then replicates every change to them. */
class Mirror {
  total = 0;
  readonly #from: EtcdClient;
  readonly #to: EtcdClient;
  readonly #prefix: Buffer;
  readonly #newPrefix: Buffer;
  readonly #opsMax: number;
  readonly #leases: MirrorLeases;

  constructor(from: EtcdClient, to: EtcdClient, prefixes: { old: Buffer; new: Buffer }, opsMax: number) {
    this.#from = from;
    this.#to = to;
    this.#prefix = prefixes.old;
    this.#newPrefix = prefixes.new;
    this.#opsMax = opsMax;
    this.#leases = new MirrorLeases({ from, to });
  }

  /** Mirrors the changes from `firstRevision` on or, if that is null, all keys. Returns when the watch ends. */
  run(firstRevision: number | null, prunes: boolean): Promise<void> {
    const mirror = async (): Promise<void> => {
      if (firstRevision !== null) return this.#follow(firstRevision - 1);
      // The keys are compared and copied at one revision, so that the watch covers every later delete.
      const { header } = await this.#from.invoke(kvRpc.Range, { ...rangeOf(this.#prefix), countOnly: true });
      const { revision } = header!;
      await (prunes ? this.#prune(revision, header!.clusterId) : this.#reportSurplus(revision));
      await this.#copyAll(revision);
      await this.#follow(revision);
    };
    return Promise.race([mirror(), this.#leases.lost]);
  }

  /** Yields the keys under the destination's prefix that the source does not have at `revision`. */
  async *#surplusKeys(revision: number): AsyncGenerator<Uint8Array, void, undefined> {
    const present = new RangeReader(this.#to, Infinity).keys({ ...rangeOf(this.#newPrefix), keysOnly: true });
    for await (const { before, after } of alignKeys(present, this.#expectedKeys(revision)))
      if (after === undefined) yield before!.key;
  }

  async *#expectedKeys(revision: number): AsyncGenerator<KeyValue, void, undefined> {
    const request = { ...rangeOf(this.#prefix), revision, keysOnly: true };
    for await (const kv of new RangeReader(this.#from, Infinity).keys(request))
      yield { ...kv, key: this.#destinationKey(kv.key) };
  }

  /** Surplus keys are not deleted by default, because other clients of the destination may have written them. */
  async #reportSurplus(revision: number): Promise<void> {
    const names: string[] = [];
    let count = 0;
    try {
      for await (const key of this.#surplusKeys(revision)) if (++count <= namedKeysMax) names.push(quoteBytes(key));
    } catch (error) {
      if (!((error as Error).cause instanceof ErrPermissionDenied)) throw error;
      return printError(
        "Warning: cannot look for keys that are not in the source: no permission to read the destination\n",
      );
    }
    if (count === 0) return;
    printError(
      `Warning: ${count} ${count === 1 ? "key" : "keys"} in the destination ${count === 1 ? "is" : "are"} not in the source: ` +
        `${names.join(", ")}${count > names.length ? ", …" : ""}\n` +
        "Such keys remain if they were deleted while no mirror ran. To delete them all, restart with --prune.\n",
    );
  }

  async #prune(revision: number, sourceId: bigint): Promise<void> {
    const { header } = await this.#to.invoke(kvRpc.Range, { ...rangeOf(this.#newPrefix), countOnly: true });
    const [shorter, longer] = [this.#prefix, this.#newPrefix].toSorted((a, b) => a.length - b.length) as [
      Buffer,
      Buffer,
    ];
    const isNested = shorter.length < longer.length && longer.subarray(0, shorter.length).equals(shorter);
    if (isNested && header!.clusterId === sourceId)
      throw badArguments("--prune could delete the source's keys: the prefixes overlap, and the cluster IDs are equal");
    const ops: RequestOpInit[] = [];
    for await (const key of this.#surplusKeys(revision))
      if (ops.push(deleteOp({ key })) >= this.#opsMax) await this.#commit(ops.splice(0));
    if (ops.length > 0) await this.#commit(ops);
  }

  /** Copies all keys at `revision`. Shows a progress bar if stderr is a terminal. */
  async #copyAll(revision: number): Promise<void> {
    const all = { ...rangeOf(this.#prefix), revision };
    let bar: ProgressBar | undefined;
    for await (const { kvs, count } of new RangeReader(this.#from, Infinity).pages(all)) {
      if (count > 0 && isTerminal(standardFiles.error)) bar ??= new ProgressBar(count);
      let ops: RequestOpInit[] = [];
      let bytes = 0;
      const leases = await Promise.all(kvs.map(({ lease }) => this.#leases.leaseFor(lease)));
      for (const [i, { key, value }] of kvs.entries()) {
        const size = key.length + value.length;
        if (ops.length > 0 && (ops.length >= this.#opsMax || bytes + size > copyBytesMax)) {
          await this.#commit(ops);
          bar?.add(ops.length);
          [ops, bytes] = [[], 0];
        }
        ops.push(putOp({ key: this.#destinationKey(key), value, lease: leases[i] }));
        bytes += size;
      }
      if (ops.length > 0) await this.#commit(ops);
      bar?.add(ops.length);
    }
    bar?.finish();
  }

  /** Replicates the changes after `revision`, until the watch ends. */
  async #follow(revision: number): Promise<void> {
    const watch = keyWatch(this.#from, textOf(this.#prefix), revision + 1, true);
    for await (const { events, compactRevision } of watch.responses()) {
      if (compactRevision !== 0) throw new CommandError(ExitCode.Error, clientText(new ErrCompacted()));
      for (const batch of transactionsOf(events, this.#opsMax || Infinity))
        await this.#commit(await Promise.all(batch.map((event) => this.#operationOf(event))));
    }
  }

  async #operationOf({ type, kv }: Event): Promise<RequestOpInit> {
    const key = this.#destinationKey(kv!.key);
    if (type === EventType.DELETE) return deleteOp({ key });
    return putOp({ key, value: kv!.value, lease: await this.#leases.leaseFor(kv!.lease) });
  }

  async #commit(success: readonly RequestOpInit[]): Promise<void> {
    await this.#to.invoke(kvRpc.Txn, { success });
    this.total += success.length;
  }

  #destinationKey(key: Uint8Array): Buffer {
    return Buffer.concat([this.#newPrefix, key.subarray(this.#prefix.length)]);
  }
}

export const makeMirrorCommand = command({
  use: "make-mirror <destination>",
  short: "Copies keys to another cluster, and keeps applying their changes there",
  long: `Copies keys to another cluster, and keeps applying their changes there.

The source is --endpoints, and <destination> is one endpoint of the other cluster. Revisions are not preserved.
A key with a lease gets a lease that the mirror renews, so it expires after the mirror stops. At the start, the
command names the keys in the destination that are not in the source. It prints the total number of writes every
30 seconds.`,
  examples: {
    "Mirror config/ to standby/config/ on another cluster":
      "etcdctl make-mirror --prefix config/ --dest-prefix standby/config/ 10.0.1.1:2379",
  },
  group: "utility",
  flags: mirrorFlags,
  extensionFlags: pruneFlag,
  run: async (invocation) => {
    const { args, flags } = invocation;
    if (args.length !== 1) throw badArguments("make-mirror takes one destination argument");
    const { prune } = invocation.flagSet.values(pruneFlag);
    if (prune && flags.rev > 1) throw badArguments("--prune needs the initial copy, which --rev skips");
    const session = await Session.of(invocation);
    const tls = tlsFrom({
      cert: flags["dest-cert"],
      key: flags["dest-key"],
      cacert: flags["dest-cacert"],
      serverName: "",
      isInsecure: flags["dest-insecure-transport"],
      skipVerify: false,
    });
    const user = userOf(flags["dest-user"], flags["dest-password"], "Destination Password: ");
    const to = await session.connect([args[0]!], { tls, user, token: undefined });
    const from = await session.connect();
    if (flags["no-dest-prefix"] && flags["dest-prefix"] !== "")
      throw badArguments("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
    const newPrefix = flags["no-dest-prefix"] ? "" : flags["dest-prefix"] || flags.prefix;
    const prefixes = { old: bytesOf(flags.prefix), new: bytesOf(newPrefix) };
    const mirror = new Mirror(from, to, prefixes, flags["max-txn-ops"]);
    const timer = setInterval(() => print(`${mirror.total}\n`), reportMs);
    invocation.cleanups.push(() => clearInterval(timer));
    try {
      await mirror.run(flags.rev > 1 ? flags.rev : null, prune);
    } catch (error) {
      if (error instanceof CommandError) throw error;
      throw new CommandError(ExitCode.Error, clientText(error));
    }
    throw new CommandError(ExitCode.Error, "watch is canceled by the server");
  },
});
