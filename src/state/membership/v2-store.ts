/**
 * Serializes the membership in the JSON format of etcd's legacy v2store, for the data field of a Raft snapshot. etcd
 * 3.7 reads everything from the accompanying database, but older versions read this field and panic if it is not a
 * valid store. The watcher history that etcd includes is omitted, so the reader starts with an empty one.
 * Also finds user data in a store that etcd wrote.
 */
import { memberIdText, type Member } from "./member.js";
import { formatAttributes, formatRaftAttributes } from "./member-json.js";

interface Node {
  readonly Path: string;
  readonly CreatedIndex: number;
  readonly ModifiedIndex: number;
  readonly ExpireTime: string;
  readonly Value: string;
  readonly Children: Readonly<Record<string, Node>> | null;
}

interface V2StoreContent {
  readonly members: readonly Member[];
  readonly removed: readonly bigint[];
  /** For example "3.7.0". Null until a cluster version has been set. */
  readonly clusterVersion: string | null;
}

/** The expiry time that v2store writes for nodes that never expire. */
const permanent = "0001-01-01T00:00:00Z";
/** Version of the v2store format. */
const formatVersion = 2;

export function formatV2Store({ members, removed, clusterVersion }: V2StoreContent): Uint8Array {
  let index = 0;
  const valueNode = (Path: string, Value: string): Node => {
    index++;
    return { Path, CreatedIndex: index, ModifiedIndex: index, ExpireTime: permanent, Value, Children: null };
  };
  const dirNode = (Path: string, children: readonly Node[]): Node => {
    const Children = Object.fromEntries(
      children.map((child) => [child.Path.slice(child.Path.lastIndexOf("/") + 1), child]),
    );
    return { Path, CreatedIndex: index, ModifiedIndex: index, ExpireTime: permanent, Value: "", Children };
  };
  const memberNode = (member: Member): Node => {
    const path = `/0/members/${memberIdText(member.id)}`;
    const nodes = [valueNode(`${path}/raftAttributes`, formatRaftAttributes(member))];
    if (member.clientURLs.length > 0) nodes.push(valueNode(`${path}/attributes`, formatAttributes(member)));
    return dirNode(path, nodes);
  };
  const cluster: Node[] = [];
  // Omit empty directories, as v2store would never have created them.
  if (members.length > 0) cluster.push(dirNode("/0/members", members.map(memberNode)));
  if (removed.length > 0) {
    const marks = removed.map((id) => valueNode(`/0/removed_members/${memberIdText(id)}`, ""));
    cluster.push(dirNode("/0/removed_members", marks));
  }
  if (clusterVersion !== null) cluster.push(valueNode("/0/version", clusterVersion));
  const Root = dirNode("/", [dirNode("/0", cluster), dirNode("/1", [])]);
  return new TextEncoder().encode(JSON.stringify({ Root, CurrentIndex: index, CurrentVersion: formatVersion }));
}

/** Paths that exist without user data: the membership, and the roots of the keys and of the v2 auth store. */
const builtInPath = /^\/(0(\/.*)?|1|2(\/(users|roles|enabled))?)?\/?$/;

export const isV2DataPath = (path: string): boolean => !builtInPath.test(path);

/** Returns the path of one key, user or role in a serialized v2store, or null if it has none. Throws SyntaxError. */
export function findV2Data(bytes: Uint8Array): string | null {
  const { Root } = JSON.parse(new TextDecoder().decode(bytes)) as { readonly Root?: Node };
  const pending = [Root];
  for (let node = pending.pop(); node !== undefined; node = pending.pop()) {
    const children = Object.values(node.Children ?? {});
    if (children.length === 0 && isV2DataPath(node.Path)) return node.Path;
    for (const child of children) pending.push(child);
  }
  return null;
}
