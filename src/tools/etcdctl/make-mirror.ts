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
  prefix: stringFlag("Key-value prefix to mirror"),
  rev: intFlag("Specify the kv revision to start to mirror"),
  "max-txn-ops": uintFlag("Maximum number of operations permitted in a transaction during syncing updates.", 128),
  "dest-prefix": stringFlag("destination prefix to mirror a prefix to a different prefix in the destination cluster"),
  "no-dest-prefix": boolFlag("mirror key-values to the root of the destination cluster"),
  "dest-cert": stringFlag("Identify secure client using this TLS certificate file for the destination cluster"),
  "dest-key": stringFlag("Identify secure client using this TLS key file"),
  "dest-cacert": stringFlag("Verify certificates of TLS enabled secure servers using this CA bundle"),
  "dest-insecure-transport": boolFlag("Disable transport security for client connections", true),
  "dest-user": stringFlag("Destination username[:password] for authentication (prompt if password is not supplied)"),
  "dest-password": stringFlag(
    "Destination password for authentication (if this option is used, --user option shouldn't include password)",
  ),
};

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

  /**
   * Replicates the changes after `revision`. Changes from one source transaction are applied in one transaction, as far
   * as --max-txn-ops allows.
   */
  async follow(revision: number): Promise<void> {
    for await (const response of keyWatch(this.#from, textOf(this.#prefix), revision + 1, true).responses()) {
      if (response.compactRevision !== 0) throw new CommandError(ExitCode.Error, clientText(new ErrCompacted()));
      let ops: RequestOpInit[] = [];
      let revisionOfOps = 0;
      for (const event of response.events) {
        const changed = event.kv?.modRevision ?? 0;
        if (ops.length > 0 && (changed > revisionOfOps || ops.length === this.#opsMax)) {
          await this.#commit(ops);
          ops = [];
        }
        revisionOfOps = changed;
        ops.push(this.#copyOf(event));
      }
      if (ops.length > 0) await this.#commit(ops);
    }
  }

  #copyOf({ type, kv }: Event): RequestOpInit {
    const key = this.#destinationKey(kv?.key ?? new Uint8Array());
    return type === EventType.DELETE ? deleteOp({ key }) : putOp({ key, value: kv?.value });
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
  use: "make-mirror [options] <destination>",
  short: "Makes a mirror at the destination etcd cluster",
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
