/**
 * Starts members that discover each other only through DNS SRV records. discovery.test.ts runs this script in its own
 * network namespace, where the script acts as the DNS server for the system resolver. The optional argument is the path
 * of a real etcd, which then runs as one of the members.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import {
  addressFlags,
  callAt,
  freePorts,
  Member,
  ourCommand,
  serveDns,
  temporaryDir,
  type JsonObject,
} from "../support/index.js";

const domain = "cluster.test";
const [, , etcd] = process.argv;
const thirdCommand = etcd === undefined ? ourCommand() : [etcd];
const names = ["a", "b", "c"];
const ports = await freePorts(2 * names.length + 1);
const peerPorts = ports.slice(0, names.length);
const dir = await temporaryDir();

const launch = (command: readonly string[], name: string, { domain: where = domain, peerPort = 0 }): Member => {
  const clientPort = ports[names.length + Math.max(0, names.indexOf(name))]!;
  const dataDir = join(dir.path, `${name}-${where}-${command.join("-").replaceAll("/", "-")}`);
  const advertisePeerUrl = `http://${names.includes(name) ? name : "a"}.${domain}:${peerPort}`;
  const options = { command, dataDir, clientPort, peerPort, advertisePeerUrl };
  return Member.launchBare(options, [`--name=${name}`, ...addressFlags(options), `--discovery-srv=${where}`]);
};

const records = names.map((name, i) => ({ host: `${name}.${domain}`, port: peerPorts[i]! }));
const dns = await serveDns(
  {
    srv: { [`_etcd-server._tcp.${domain}`]: records },
    addresses: Object.fromEntries(records.map(({ host }) => [host, "127.0.0.1"])),
  },
  53,
);

/** Returns the log output of a member that fails to start. */
const failedStartLog = async (command: readonly string[], name: string, where: string): Promise<string> => {
  const member = launch(command, name, { domain: where, peerPort: ports.at(-1)! });
  assert.equal((await member.exited).code, 1);
  return member.log.join("\n");
};
for (const command of [ourCommand(), thirdCommand]) {
  assert.match(await failedStartLog(command, "a", "nowhere.test"), /error querying DNS SRV records for _etcd-server/);
  assert.match(
    await failedStartLog(command, "stranger", domain),
    /cannot find local etcd member \\?"stranger\\?" in SRV records/,
  );
}

const commands = [ourCommand(), ourCommand(), thirdCommand];
// The resolver's search list completes the short domain.
const members = names.map((name, i) =>
  launch(commands[i]!, name, { peerPort: peerPorts[i]!, domain: i === 0 ? domain : "cluster" }),
);
await Promise.all(members.map((member) => member.ready()));
for (const { port } of members) {
  const list = (await callAt(port, "Cluster/MemberList", {}))["members"] as JsonObject[];
  assert.deepEqual(
    list.map(({ name, peerURLs }) => `${String(name)} ${(peerURLs as string[]).join()}`).toSorted(),
    records.map(({ host, port: peerPort }, i) => `${names[i]} http://${host}:${peerPort}`),
  );
}
await Promise.all(members.map((member) => member.kill()));
dns.close();
await dir.remove();
