/**
 * Detects data in the v2 store of an etcd member, which a conversion would drop. That store is not in the database: etcd
 * rebuilds it from the newest `.snap` file and the WAL entries after it.
 */
import { existsSync, readFileSync } from "node:fs";
import { EntryType } from "../../platform/base/index.js";
import {
  decodeRaftSnapshot,
  decodeSnapFile,
  ProtoError,
  RaftRequestFields,
  readLegacyRequest,
  type LegacyRequest,
} from "../../proto/index.js";
import { findV2Data, isV2DataPath } from "../../state/membership/index.js";
import { entriesAfter, type EtcdLogHead } from "../../storage/etcd-log/index.js";
import type { MemberPaths } from "../disk/member-paths.js";
import { RestoreError } from "../disk/new-data-dir.js";
import { snapFilePath } from "./to-etcd.js";

export interface V2DataPolicy {
  /** Whether to convert a member that has v2 data. */
  readonly discardV2Data?: boolean;
}

interface LoggedRequest extends LegacyRequest {
  readonly index: number;
}

/**
 * Returns a description of the v2 data that the conversion discards, or null if there is none. Throws RestoreError if
 * the policy forbids that.
 */
export function checkV2Data(
  { snapDir, walDir }: MemberPaths,
  { snapshots }: EtcdLogHead,
  { discardV2Data = false }: V2DataPolicy,
): string | null {
  const stored = snapshots.map((mark) => snapFilePath(snapDir, mark)).findLast((path) => existsSync(path));
  const requests = v2RequestsAfter(walDir, snapshots.at(-1)?.index ?? 0);
  const found = (stored === undefined ? null : describeSnapFile(stored)) ?? describeWrite(requests);
  if (found !== null && !discardV2Data) {
    throw new RestoreError(
      `the v2 store cannot be converted, and ${found}. Copy the v2 keys that you need to the v3 API while etcd 3.5 ` +
        "runs, then repeat this command with --discard-v2-data (docs/migrate.md)",
    );
  }
  return found;
}

function describeSnapFile(path: string): string | null {
  try {
    const { data } = decodeRaftSnapshot(decodeSnapFile(readFileSync(path)).data ?? new Uint8Array(0));
    const found = data === undefined || data.length === 0 ? null : findV2Data(data);
    return found === null ? null : `${path} holds ${describePath(found)}`;
  } catch (error) {
    if (!(error instanceof ProtoError || error instanceof SyntaxError)) throw error;
    return `${path}, which may hold v2 keys, is corrupt`;
  }
}

/** Later deletions are not considered, because only a v2 store can tell whether they succeeded. */
function describeWrite(requests: readonly LoggedRequest[]): string | null {
  const write = requests.find(({ method, path }) => (method === "PUT" || method === "POST") && isV2DataPath(path));
  return write === undefined ? null : `WAL entry ${write.index} writes ${describePath(write.path)}`;
}

/** The store keeps keys under /1, and users and roles under /2. */
function describePath(path: string): string {
  return path.startsWith("/1/") ? `the v2 key ${JSON.stringify(path.slice(2))}` : `v2 data at ${JSON.stringify(path)}`;
}

function v2RequestsAfter(walDir: string, after: number): readonly LoggedRequest[] {
  const fields = new RaftRequestFields();
  const requests: LoggedRequest[] = [];
  for (const batch of entriesAfter(walDir, after)) {
    // Entries that are written again replace the earlier ones.
    while ((requests.at(-1)?.index ?? 0) >= batch.firstIndex) requests.pop();
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
      if (batch.typeOf(index) !== EntryType.Normal) continue;
      const data = batch.dataOf(index);
      fields.read(data, 0, data.length);
      if (fields.isLegacy) requests.push({ ...readLegacyRequest(data, 0, data.length), index });
    }
  }
  return requests;
}
