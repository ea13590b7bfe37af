/** Allocates what a test cluster needs, and starts it. */
import { join } from "node:path";
import { packageRoot } from "../platform/base/index.js";
import type { StartOptions, TestCluster } from "./api.js";
import { generateCertificates } from "./certificates.js";
import { GuardedDirectory } from "./guarded-process.js";
import { LocalCluster } from "./local-cluster.js";
import { MemberProcess } from "./member-process.js";
import { PeerNetwork } from "./peer-network.js";
import { reservePorts } from "./port-block.js";

const membersMax = 9;
const optionNames = ["members", "tls", "auth", "seed", "flags", "program"];

/** Starts a cluster, and resolves when it serves requests. */
export async function startEtcd(options: StartOptions = {}): Promise<TestCluster> {
  const { members: count = 1, tls: hasTls = false, program = join(packageRoot(), "dist", "bin", "etcd") } = options;
  const unknown = Object.keys(options).find((name) => !optionNames.includes(name));
  if (unknown !== undefined) throw new TypeError(`unknown option "${unknown}"; expected ${optionNames.join(", ")}`);
  if (!Array.isArray(options.flags ?? [])) throw new TypeError("flags must be an array of strings");
  if (!Number.isInteger(count) || count < 1 || count > membersMax)
    throw new RangeError(`members must be an integer from 1 to ${membersMax}`);
  const blocks = await Promise.all(Array.from({ length: count }, reservePorts));
  const directory = new GuardedDirectory();
  const hasPeers = count > 1;
  const members = blocks.map(
    (ports, i) => new MemberProcess(`member${i}`, directory.path, ports, { hasTls, hasPeers }),
  );
  const routes = members.map(({ peerUrl, ports }) => ({ url: peerUrl, port: ports.peer }));
  const network = hasPeers ? new PeerNetwork(routes) : undefined;
  const certificates = hasTls ? generateCertificates(directory.path) : undefined;
  const cluster = new LocalCluster({ options, program, directory, members, certificates, network });
  try {
    await cluster.start();
    return cluster;
  } catch (error) {
    await cluster.close();
    throw error;
  }
}
