/** The clients of the sick-member benchmark. Each watches its own writes, and all but one know all three members. */
import { dirname } from "node:path";
import type { Call, ClientLibrary } from "../../../test/e2e/cluster/call.js";
import { Clientv3Calls } from "../../../test/e2e/cluster/clientv3-calls.js";
import { LibraryCalls } from "../../../test/e2e/cluster/library-calls.js";
import { clientv3Program, KubeApiserver, type Cluster } from "../../../test/support/index.js";

export interface Client {
  /** The last revision that the watch has delivered. */
  readonly watchedRevision: number;
  /** Creates a key, and returns its revision. Rejects if the request fails. */
  write(key: string): Promise<number>;
  /** Reads a key linearizably. Rejects if the request fails. */
  read(key: string): Promise<unknown>;
  close(): Promise<void>;
}

/** The prefix of the keys that the clients write. It excludes the large values of a background writer from a watch. */
export const keyPrefix = "load-";

const portsOf = ({ members }: Cluster): number[] => members.map(({ clientPort }) => clientPort);

function libraryClient(library: ClientLibrary): Client {
  const defaults = {
    changes: [],
    guard: null,
    reads: null,
    isSerializable: false,
    port: 0,
    begin: 0,
    end: 0,
    response: null,
  };
  let sent = 0;
  const send = async (call: Partial<Call>): Promise<number> => {
    const outcome = await library.send({ ...defaults, id: String(sent++), ...call });
    if (typeof outcome === "string") throw new Error(outcome);
    return outcome.revision;
  };
  return {
    get watchedRevision() {
      return library.watchedRevision;
    },
    write: (key) => send({ changes: [{ kind: "put", key, value: "v".repeat(256) }] }),
    read: (key) => send({ reads: { key, isPrefix: false } }),
    close: () => library.close(),
  };
}

async function apiserverClient(cluster: Cluster): Promise<Client> {
  type Versioned = { readonly metadata: { readonly resourceVersion: string } };
  const path = "namespaces/default/configmaps";
  const urls = portsOf(cluster).map((port) => `http://127.0.0.1:${port}`);
  const server = await KubeApiserver.start(dirname(cluster.members[0]!.dataDir), urls);
  const watched = await server.watch<Versioned>(path);
  return {
    get watchedRevision() {
      return Number(watched.at(-1)?.metadata.resourceVersion ?? 0);
    },
    write: async (name) =>
      Number((await server.call<Versioned>("POST", path, { metadata: { name } }))!.metadata.resourceVersion),
    read: (name) => server.call("GET", `${path}/${name}`),
    close: () => server.stop(),
  };
}

const clientv3 = async (ports: readonly number[]): Promise<Client> =>
  libraryClient(new Clientv3Calls((await clientv3Program())!, ports, keyPrefix));

export const clients = {
  clientv3: (cluster) => clientv3(portsOf(cluster)),
  "clientv3, one endpoint": (cluster) => clientv3(portsOf(cluster).slice(0, 1)),
  "kube-apiserver": apiserverClient,
  "client library": (cluster) => Promise.resolve(libraryClient(new LibraryCalls(portsOf(cluster)))),
} as const satisfies Record<string, (cluster: Cluster) => Promise<Client>>;
