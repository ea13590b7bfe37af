/** etcdctl snapshot save, and the deprecated status and restore subcommands, which run etcdutl. */
import { closeSync, fdatasync, fsyncSync, openSync, renameSync, rmSync, writeSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { bytesText, durationText, openErrorText, packageRoot, syncPath } from "../../platform/base/index.js";
import { clientText, SnapshotDigest, snapshotDigestBytes, type EtcdClient } from "../../client/index.js";
import {
  badArguments,
  boolFlag,
  bytesOf,
  command,
  CommandError,
  ExitCode,
  log,
  print,
  printError,
  standardFiles,
} from "../cli/index.js";
import type { Command, FlagSet } from "../cli/index.js";
import { ErrNotSupportedForLearner, ErrPermissionDenied, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import {
  decodeSnapshotResponse,
  kvRpc,
  maintenanceRpc,
  readSnapshotFreshness,
  SnapshotFreshness,
  snapshotFreshnessRequest,
  staleSnapshotText,
} from "../../proto/index.js";
import { globalFlags } from "./global-flags.js";
import { logFailure, Session } from "./session.js";

interface SavedSnapshot {
  readonly bytes: number;
  /** Storage version. Empty for servers before 3.6, which do not report it. */
  readonly version: string;
  readonly freshness: SnapshotFreshness;
}

const staleFlag = {
  "fail-if-stale": boolFlag("Fail and keep no file unless the snapshot is known to have every acknowledged write"),
};

const catchUpMsMax = 3000;
/**
 * The file is synced after this many bytes, because one sync of all of it would stall a member's WAL on the same disk.
 * The download does not wait for that, so that a slow disk cannot make it time out.
 */
const syncBytes = 8 << 20;

const unverifiedText =
  "cannot check whether the snapshot has every acknowledged write; a voting member can confirm that";

/**
 * Makes a linearizable read, after which the member has every acknowledged write. etcd does not catch up before a
 * snapshot by itself. Most of the time until `deadline` is left for the snapshot.
 */
async function catchUp(client: EtcdClient, deadline: number): Promise<SnapshotFreshness> {
  const now = performance.now();
  const options = { deadline: now + Math.min(catchUpMsMax, (deadline - now) / 5) };
  try {
    await client.invoke(kvRpc.Range, { key: Uint8Array.of(0), countOnly: true }, options);
    return SnapshotFreshness.Current;
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    // etcd checks permissions after it has caught up.
    if (error.message === ErrPermissionDenied.message) return SnapshotFreshness.Current;
    // A read that an etcd learner, a proxy or a rate limit rejects outright says nothing about the quorum.
    const isRejected =
      error.message === ErrNotSupportedForLearner.message ||
      error.code === GrpcCode.Unimplemented ||
      error.code === GrpcCode.ResourceExhausted;
    return isRejected ? SnapshotFreshness.Unknown : SnapshotFreshness.MaybeStale;
  }
}

/** Streams the member's snapshot into an open file and verifies its trailing SHA-256 digest. */
async function receive(client: EtcdClient, file: number, deadline: number): Promise<SavedSnapshot> {
  let freshness = await catchUp(client, deadline);
  const stream = await client.open(maintenanceRpc.Snapshot.path, { deadline });
  stream.send(snapshotFreshnessRequest);
  stream.end();
  log("info", "opened snapshot stream; downloading", { logger: "client" });
  log("info", "fetching snapshot", { endpoint: stream.endpoint });
  const digest = new SnapshotDigest(process.getBuiltinModule("node:crypto").createHash);
  let bytes = 0;
  let version = "";
  let syncing = Promise.resolve();
  let nextSyncBytes = syncBytes;
  for await (const message of stream.messages()) {
    const chunk = decodeSnapshotResponse(message);
    const reported = readSnapshotFreshness(message);
    if (reported !== SnapshotFreshness.Unknown) freshness = reported;
    version ||= chunk.version;
    bytes += chunk.blob.length;
    for (let at = 0; at < chunk.blob.length;) at += writeSync(file, chunk.blob, at);
    digest.update(chunk.blob);
    if (bytes < nextSyncBytes) continue;
    const laterBytes = bytes + syncBytes;
    nextSyncBytes = Infinity;
    syncing = promisify(fdatasync)(file).then(() => void (nextSyncBytes = laterBytes));
    // No further sync starts after an error, which the `await` below reports.
    syncing.catch(() => {});
  }
  await syncing;
  log("info", "completed snapshot read; closing", { logger: "client" });
  if (bytes % 512 !== snapshotDigestBytes) throw new Error(`sha256 checksum not found [bytes: ${bytes}]`);
  if (!digest.matches()) throw new Error("the snapshot's sha256 checksum does not match the received data");
  return { bytes, version, freshness };
}

/**
 * Saves a snapshot. The file has a temporary name until it is complete and synced, so that a partial file is never
 * mistaken for a backup. For the same reason, a snapshot that may be stale gets another name, and the function throws.
 */
async function save(session: Session, path: string, failsIfStale: boolean): Promise<SavedSnapshot> {
  const { endpoints } = session;
  if (endpoints.length !== 1)
    throw new Error(`snapshot must be requested to one selected node, not multiple [${endpoints.join(" ")}]`);
  const client = await session.connect(endpoints, session.security, {
    onFailure: (failure) => {
      if (failure.method !== kvRpc.Range.path) logFailure(failure);
    },
  });
  const partPath = `${path}.part`;
  const part = bytesOf(partPath);
  const file = openForWriting(partPath);
  try {
    log("info", "created temporary db file", { path: partPath });
    const startMs = performance.now();
    const deadline = session.isTimeoutGiven ? session.deadline : Infinity;
    const saved = await receive(client, file, deadline);
    if (saved.freshness !== SnapshotFreshness.Current && failsIfStale)
      throw new Error(`${staleSnapshotText}; it was not saved`);
    fsyncSync(file);
    const took = durationText(performance.now() - startMs);
    const fields = { endpoint: endpoints[0], size: bytesText(saved.bytes), took, "etcd-version": saved.version };
    log("info", "fetched snapshot", fields);
    const mayBeStale = saved.freshness === SnapshotFreshness.MaybeStale;
    const target = mayBeStale ? `${path}.stale` : path;
    renameSync(part, bytesOf(target));
    syncDirectoryOf(path);
    if (mayBeStale)
      throw new Error(
        `${staleSnapshotText}. It was saved at ${target} instead of ${path}, in case no member has a quorum`,
      );
    log("info", "saved", { path });
    return saved;
  } finally {
    closeSync(file);
    rmSync(part, { force: true });
  }
}

/** Makes the file's name durable, unless the directory is write-only or its file system cannot sync directories. */
function syncDirectoryOf(path: string): void {
  try {
    syncPath(bytesOf(dirname(path)));
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    if (!["EACCES", "EPERM", "EINVAL", "ENOTSUP"].includes(code)) throw error;
  }
}

function openForWriting(path: string): number {
  try {
    return openSync(bytesOf(path), "w", 0o600);
  } catch (error) {
    throw new Error(`could not open ${path} (${openErrorText(path, error)})`, { cause: error });
  }
}

const saveCommand = command({
  use: "save <file>",
  short: "Downloads a copy of one member's database to a file",
  long: `Downloads a copy of one member's database to a file.

--endpoints must name exactly one member. The file gets its name only once it is complete and its checksum is
verified. etcdutl snapshot restore turns it into a data directory.

If the member has no quorum, its data may lack recent writes. The command then saves it as <file>.stale, leaves
<file> alone, and fails.`,
  examples: {
    "Back up the cluster, and inspect the result": [
      "etcdctl snapshot save backup.db",
      "etcdutl snapshot status backup.db -w table",
    ],
  },
  extensionFlags: staleFlag,
  run: async (invocation) => {
    const [path] = invocation.args;
    if (path === undefined || invocation.args.length !== 1)
      throw badArguments("snapshot save expects one argument <filename>");
    const session = await Session.of(invocation);
    try {
      const { version, freshness } = await save(session, path, invocation.flagSet.values(staleFlag)["fail-if-stale"]);
      if (freshness === SnapshotFreshness.Unknown) printError(`Warning: ${unverifiedText}\n`);
      print(`Snapshot saved at ${path}\n${version === "" ? "" : `Server version ${version}\n`}`);
    } catch (error) {
      const text =
        error instanceof EtcdError ? `could not write snapshot: ${clientText(error)}` : (error as Error).message;
      throw new CommandError(ExitCode.Interrupted, text);
    }
  },
});

/**
 * Removes etcdctl's connection flags, which etcdutl does not accept. Older guides pass endpoints and certificates even
 * to commands that only read a file.
 */
function withoutClientFlags(args: readonly string[], set: FlagSet): string[] {
  const kept: string[] = [];
  for (let at = 0; at < args.length; at++) {
    const arg = args[at]!;
    const name = /^--([^=]+)/.exec(arg)?.[1] ?? "";
    if (name === "write-out" || !Object.hasOwn(globalFlags, name)) kept.push(arg);
    else if (set.consumesNextArg(arg)) at++;
  }
  return kept;
}

/**
 * Defines a hidden subcommand that runs etcdutl. These commands moved there, but older guides and scripts still call
 * them on etcdctl.
 */
const forwardToEtcdutl = (name: string): Command =>
  command({
    use: name,
    short: "",
    isHidden: true,
    skipsFlagParsing: true,
    run: ({ args, flagSet, environment }) => {
      printError(`Deprecated: Use \`etcdutl snapshot ${name}\` instead.\n`);
      const { spawnSync } = process.getBuiltinModule("node:child_process");
      const program = join(packageRoot(), "dist", "bin", "etcdutl");
      const stdio = [standardFiles.input, standardFiles.output, standardFiles.error];
      const command = [program, "snapshot", name, ...withoutClientFlags(args, flagSet)];
      const { status, error } = spawnSync(process.execPath, command, { env: environment, stdio });
      if (status !== 0) throw new CommandError(status ?? ExitCode.Error, error?.message);
    },
  });

export const snapshotCommand = command({
  use: "snapshot <subcommand>",
  short: "Backs up the cluster to a file",
  group: "cluster",
  commands: [saveCommand, forwardToEtcdutl("status"), forwardToEtcdutl("restore")],
});
