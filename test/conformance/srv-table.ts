/** Runs srv.table.txt on the etcd whose path is the argument. tables.test.ts starts this in its own network namespace. */
import { checkTable } from "../../src/platform/base/table.test-support.js";
import { addresses, srvCaseOf } from "../../src/server/bootstrap/srv.test-support.js";
import { Member, serveDns, temporaryDir } from "../support/index.js";

async function discover(input: string): Promise<string> {
  const { flags, srv } = srvCaseOf(input);
  const dns = await serveDns({ srv, addresses }, 53);
  const dir = await temporaryDir();
  const options = { command: [process.argv[2]!], dataDir: dir.path, clientPort: 0, peerPort: 0 };
  const member = Member.launchBare(options, [`--data-dir=${dir.path}`, ...flags]);
  const hasStarted = await member.waitForLog("starting an etcd server").then(Boolean, () => false);
  await member.kill();
  dns.close();
  await dir.remove();
  const lines = member.log.map((line) => JSON.parse(line) as { node?: string; error?: string });
  if (hasStarted) return lines.flatMap(({ node }) => node ?? []).join();
  return lines
    .findLast(({ error }) => error)!
    .error!.replace("error setting up initial cluster: ", "")
    .replace(/lookup (\S+?)\.? on \S+ no such host/g, "NXDOMAIN($1)")
    .replaceAll("\n", "; ");
}

await checkTable("server/bootstrap/srv", discover, { isEtcd: true });
