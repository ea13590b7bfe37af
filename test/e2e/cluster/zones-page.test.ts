/** Follows docs/zones.md as an operator would, with its commands exactly as written. */
import { dirname } from "node:path";
import { test } from "node:test";
import { ourBinaries, ourCommand, temporaryDir, until } from "../../support/index.js";
import { checkTranscripts } from "../tools/transcript.js";
import { memberVariables } from "./membership-commands.js";
import { blocksOf, hosts, Operator } from "./operator.js";
import { configureOn, shellOn } from "./service.js";

/** These settings only shorten the waits. */
const settings = "export ETCD_ELECTION_TIMEOUT=400 ETCD_HEARTBEAT_INTERVAL=50 ETCD_STRICT_RECONFIG_CHECK=false";

test("the page's commands move the leader to the preferred member, and add a read replica", async (t) => {
  if (process.platform !== "linux") return t.skip("needs several loopback addresses");
  const dir = await temporaryDir();
  const operator = new Operator(dir.path, dirname(ourBinaries.etcdctl));
  t.after(async () => {
    await operator.killMembers();
    await dir.remove();
  });
  const server = ourCommand().join(" ");
  const net = await operator.runCommands(1, "echo -n 10.0.0.");
  const adapt = (text: string): string => text.replaceAll("10.0.0.", net);
  const check = (heading: string): Promise<void> =>
    checkTranscripts({ directory: dir.path, endpoint: "" }, ["zones.md", heading], { adapt, normalize: adapt });

  const [start = ""] = await blocksOf("zones.md", "sh", "Keep the leader near the clients");
  await Promise.all(
    hosts.map((host) =>
      operator.serve(host, server, settings, configureOn(host), shellOn(host), start.replace("=2", `=${3 - host}`)),
    ),
  );
  const [add = "", startLearner = ""] = await blocksOf("zones.md", "sh", "Add a read replica");
  const status = "etcdctl --endpoints 10.0.0.1:2379 endpoint status | cut -d, -f9";
  await until(async () => (await operator.runCommands(1, status)).includes("true"), "n1 leads");
  await check("Keep the leader near the clients");

  await operator.runWithRetry(4, configureOn(4), memberVariables(4), add);
  await operator.serve(4, server, settings, shellOn(4), startLearner);
  await check("Add a read replica");
});
