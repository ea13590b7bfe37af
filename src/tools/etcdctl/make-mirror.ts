/** etcdctl make-mirror: continuously copies keys to another cluster. */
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
  standardFiles,
} from "../cli/index.js";
import { stringFlag, textOf, boolFlag, uintFlag } from "../cli/index.js";
import { ErrCompacted } from "../../proto/errors/index.js";
import { deleteOp, EventType, kvRpc, putOp, type Event, type RequestOpInit } from "../../proto/index.js";
import { ProgressBar } from "./load.js";
import { RangeReader } from "../bulk/index.js";
import { keyRange } from "./range.js";
import { Session, tlsFrom, userOf } from "./session.js";
import { keyWatch } from "./watch.js";

const reportMs = 30_000;
/** Maximum size of a transaction during the initial copy. A larger key-value pair gets a transaction of its own. */
const copyBytesMax = 1 << 18;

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

  constructor(from: EtcdClient, to: EtcdClient, prefixes: { old: Buffer; new: Buffer }, opsMax: number) {
    this.#from = from;
    this.#to = to;
    this.#prefix = prefixes.old;
    this.#newPrefix = prefixes.new;
    this.#opsMax = opsMax;
  }

  /** Copies all keys at a single revision and returns that revision. Shows a progress bar if stderr is a terminal. */
  async copyAll(): Promise<number> {
    const all = keyRange(textOf(this.#prefix), undefined, { prefix: true, "from-key": false });
    let bar: ProgressBar | undefined;
    let revision = 0;
    for await (const { header, kvs, count } of new RangeReader(this.#from, Infinity).pages(all)) {
      revision ||= header?.revision ?? 0;
      if (count > 0 && isTerminal(standardFiles.error)) bar ??= new ProgressBar(count);
      let ops: RequestOpInit[] = [];
      let bytes = 0;
      for (const { key, value } of kvs) {
        const size = key.length + value.length;
        if (ops.length > 0 && (ops.length >= this.#opsMax || bytes + size > copyBytesMax)) {
          await this.#commit(ops);
          bar?.add(ops.length);
          [ops, bytes] = [[], 0];
        }
        ops.push(putOp({ key: this.#destinationKey(key), value }));
        bytes += size;
      }
      if (ops.length > 0) await this.#commit(ops);
      bar?.add(ops.length);
    }
    bar?.finish();
    return revision;
  }

  /** Replicates the changes after `revision`, until the watch ends. */
  async follow(revision: number): Promise<void> {
    const watch = keyWatch(this.#from, textOf(this.#prefix), revision + 1, true);
    for await (const { events, compactRevision } of watch.responses()) {
      if (compactRevision !== 0) throw new CommandError(ExitCode.Error, clientText(new ErrCompacted()));
      for (const batch of transactionsOf(events, this.#opsMax || Infinity))
        await this.#commit(batch.map((event) => this.#operationOf(event)));
    }
  }

  #operationOf({ type, kv }: Event): RequestOpInit {
    const key = this.#destinationKey(kv!.key);
    return type === EventType.DELETE ? deleteOp({ key }) : putOp({ key, value: kv!.value });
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

The source is --endpoints, and <destination> is one endpoint of the other cluster. Leases and revisions are not
preserved. The total number of writes is printed every 30 seconds.`,
  examples: {
    "Mirror config/ to standby/config/ on another cluster":
      "etcdctl make-mirror --prefix config/ --dest-prefix standby/config/ 10.0.1.1:2379",
  },
  group: "utility",
  flags: mirrorFlags,
  run: async (invocation) => {
    const { args, flags } = invocation;
    if (args.length !== 1) throw badArguments("make-mirror takes one destination argument");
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
      await mirror.follow(flags.rev > 1 ? flags.rev - 1 : await mirror.copyAll());
    } catch (error) {
      if (error instanceof CommandError) throw error;
      throw new CommandError(ExitCode.Error, clientText(error));
    }
    throw new CommandError(ExitCode.Error, "watch is canceled by the server");
  },
});
