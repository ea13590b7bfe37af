/** Installs Patroni and PostgreSQL, and runs one of each as a node of a database cluster. */
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import {
  condaPackageInPlace,
  freePorts,
  Member,
  pythonWith,
  temporaryDir,
  type ClusterMember,
  type JsonObject,
} from "../../support/index.js";

const postgresVersion = "17.6";
const patroniPackages = [
  "patroni==4.1.0",
  "click==8.1.8",
  "dnspython==2.7.0",
  "prettytable==3.16.0",
  "psutil==7.0.0",
  "psycopg2-binary==2.9.10",
  "python-dateutil==2.9.0.post0",
  "PyYAML==6.0.2",
  "six==1.17.0",
  "urllib3==2.5.0",
  "wcwidth==0.2.13",
  // This package is published only as source.
  "--no-binary=python-etcd",
  "python-etcd==0.4.5",
];

/** The TTL of the leader key. It is the lowest that Patroni accepts. */
export const leaderTtlMs = 20_000;

export interface Programs {
  readonly python: string;
  readonly postgresBin: string;
}

/** Returns the programs, or the reason why they cannot be installed. */
export async function installPatroni(): Promise<Programs | string> {
  const [patroni, postgres] = [
    await pythonWith(patroniPackages),
    await condaPackageInPlace("postgresql", postgresVersion),
  ];
  if (patroni.kind === "skipped") return patroni.reason;
  return postgres.kind === "skipped" ? postgres.reason : { python: patroni.python, postgresBin: postgres.bin };
}

/** Patroni tries its endpoints in random order. This script starts it with an order in which `url` is always first. */
const startScript = (url: string): string => `
import random
random.shuffle = lambda urls: urls.sort(key=lambda url: url != "${url}")
from patroni.__main__ import main
main()
`;

/** PostgreSQL does not run as root. The PID namespace ends it together with Patroni. */
const isolated = ["unshare", "--map-user=nobody", "--pid", "--ipc", "--mount-proc", "--kill-child"];

export interface PatroniNode {
  readonly name: string;
  readonly process: Member;
  /** Returns whether PostgreSQL has committed a write. */
  write(): Promise<boolean>;
  /** Returns whether a request to Patroni's REST API has succeeded. With a body, it is a POST. */
  request(path: string, body?: JsonObject): Promise<boolean>;
  stop(): Promise<void>;
}

/** Starts a node that knows all `members`, and prefers the first. */
export async function startPatroni(
  { python, postgresBin }: Programs,
  name: string,
  members: readonly ClusterMember[],
): Promise<PatroniNode> {
  const directory = await temporaryDir();
  const [api, postgres] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const hosts = members.map(({ clientPort }) => `127.0.0.1:${clientPort}`);
  const settings = {
    scope: "db",
    name,
    etcd3: { hosts },
    restapi: { listen: api, connect_address: api },
    watchdog: { mode: "off" },
    bootstrap: {
      dcs: { ttl: leaderTtlMs / 1000, loop_wait: 2, retry_timeout: 9 },
      initdb: ["no-sync", { auth: "trust" }],
    },
    postgresql: {
      listen: postgres,
      connect_address: postgres,
      bin_dir: postgresBin,
      data_dir: join(directory.path, "data"),
      pgpass: join(directory.path, "pgpass"),
      authentication: { superuser: { username: "postgres" }, replication: { username: "replicator" } },
      basebackup: ["no-sync", { checkpoint: "fast" }],
      parameters: { fsync: "off", unix_socket_directories: "", dynamic_shared_memory_type: "mmap" },
    },
  };
  const file = join(directory.path, "patroni.yml");
  await writeFile(file, JSON.stringify(settings));
  const command = [...isolated, python, "-c", startScript(`http://${hosts[0]}`)];
  const process = Member.launchBare({ command, dataDir: "", clientPort: 0, peerPort: 0 }, [file]);
  const insert = "CREATE TABLE IF NOT EXISTS writes (); INSERT INTO writes DEFAULT VALUES";
  const psqlArguments = ["--no-psqlrc", `--command=${insert}`, `postgresql://postgres@${postgres}/postgres`];
  return {
    name,
    process,
    write: () =>
      promisify(execFile)(join(postgresBin, "psql"), psqlArguments).then(
        () => true,
        () => false,
      ),
    request: (path, body) =>
      fetch(`http://${api}${path}`, body && { method: "POST", body: JSON.stringify(body) }).then(
        async (response) => (await response.text(), response.ok),
        () => false,
      ),
    stop: () => process.kill().then(directory.remove),
  };
}
