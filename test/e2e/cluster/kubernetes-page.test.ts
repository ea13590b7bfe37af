/**
 * Follows installation.md, kubernetes.md and monitoring.md in order, with a real kube-apiserver and Prometheus. Then
 * restores the cluster under the running API server.
 */
import assert from "node:assert/strict";
import { copyFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { parse } from "yaml";
import {
  debianPrograms,
  freePorts,
  KubeApiserver,
  Member,
  ourBinDir,
  ourCommand,
  packageRoot,
  temporaryDir,
  until,
} from "../../support/index.js";
import { blocksOf, hosts, Operator, type Host } from "./operator.js";
import { forHost, shellOn } from "./service.js";

const skip = process.platform !== "linux" && "needs several loopback addresses";
const server = ourCommand().join(" ");
const configMaps = "namespaces/default/configmaps";

async function commands(page: string, ...headings: readonly string[]): Promise<string[]> {
  const sections = await Promise.all(headings.map((heading) => blocksOf(page, "sh", heading)));
  for (const [index, blocks] of sections.entries()) assert.notEqual(blocks.length, 0, headings[index]);
  return sections.flat();
}

/** Three members' hosts, and a fourth for Kubernetes and Prometheus. All share the directory of the certificates. */
class Site {
  readonly dir: string;
  readonly operator: Operator;

  constructor(dir: string) {
    this.dir = dir;
    this.operator = new Operator(dir, ourBinDir);
  }

  /** Runs commands in a login shell. The hosts have no group `etcd`, and no member on the default endpoint. */
  run(host: Host, ...blocks: readonly string[]): Promise<string> {
    const login = `mkdir -p /etc/default /var/lib/; export HOME=/var/lib/; touch ~/.profile; . ~/.profile
      export ETCDCTL_ENDPOINTS=https://10.0.0.1:2379; cd ${this.dir}`;
    return this.operator.runCommands(host, login, ...blocks.map((each) => forHost(host, each).replace("-g etcd", "")));
  }

  /** Runs commands that start the host's service. */
  serve(host: Host, ...blocks: readonly string[]): Promise<void> {
    return this.operator.serve(host, server, shellOn(host), ...blocks);
  }
}

async function formCluster(site: Site): Promise<void> {
  const section = (...headings: string[]): Promise<string[]> => commands("installation.md", ...headings);
  await site.run(1, ...(await section("Create the certificates")));
  for (const host of hosts)
    await site.run(host, ...(await section("Install the certificates", "Configure the member")));
  const start = await section("Start the member");
  await Promise.all(hosts.map((host) => site.serve(host, ...start)));
  await site.run(1, ...(await section("Enable authentication", "Test the cluster")));
}

async function connectApiserver(site: Site, t: TestContext): Promise<KubeApiserver> {
  for (const host of hosts) {
    await site.operator.serving.get(host)!.stop();
    await site.serve(host, ...(await commands("kubernetes.md", "Configure the members")));
  }
  const [issue = "", addUser = "", install = ""] = await commands("kubernetes.md", "Create the API server's user");
  await site.run(1, issue, addUser);
  await site.run(4, install);

  const [start = ""] = await commands("kubernetes.md", "Connect the API server");
  const printed = await site.run(4, 'kube-apiserver() { echo "$@"; }', start.replace("…", ""));
  const flags = printed.trim().split(" ");
  const [kubeadm = ""] = await blocksOf("kubernetes.md", "yaml", "Connect the API server");
  const { etcd } = parse(await site.run(4, `echo '${kubeadm}'`)) as { etcd: { external: { endpoints: string[] } } };
  assert.deepEqual(
    Object.values(etcd.external).map(String),
    flags.map((flag) => flag.split("=")[1]),
  );
  const apiserver = await KubeApiserver.start(site.dir, etcd.external.endpoints, flags.slice(1));
  t.after(() => apiserver.stop());
  await apiserver.call("POST", configMaps, { metadata: { name: "saved" } });

  // The API server first compacts after minutes, so its certificate is used to check that it may.
  const certificate = "ETCDCTL_CERT=apiserver-etcd-client.crt ETCDCTL_KEY=apiserver-etcd-client.key";
  await site.run(1, `${certificate} etcdctl compact 2`);
  return apiserver;
}

async function scrape(site: Site, t: TestContext): Promise<void> {
  const [config = ""] = await blocksOf("monitoring.md", "yaml", "Alerts and dashboard");
  await site.run(4, `echo '${config}' > prometheus.yml`);
  await copyFile(join(packageRoot, "scripts", "monitoring", "alerts.yml"), join(site.dir, "alerts.yml"));
  const variables = Object.entries(await debianPrograms("prometheus")).map((pair) => pair.join("="));
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  const options = { command: ["env", ...variables, "prometheus"], dataDir: "", clientPort: 0, peerPort: 0 };
  const prometheus = Member.launchBare(options, [
    `--config.file=${site.dir}/prometheus.yml`,
    `--storage.tsdb.path=${site.dir}/tsdb`,
    `--web.listen-address=${address}`,
  ]);
  t.after(() => prometheus.kill());
  const get = async (path: string): Promise<string> => (await fetch(`http://${address}/api/v1/${path}`)).text();
  const hasAllMembers = async (): Promise<boolean> =>
    (await get("query?query=sum(etcd_server_has_leader)").catch(() => "")).includes('"3"');
  await until(hasAllMembers, () => prometheus.log.slice(-10).join("\n"));
  assert.match(await get("rules"), /EtcdNoQuorum/);
  await prometheus.kill();
}

async function restore(site: Site, apiserver: KubeApiserver): Promise<void> {
  /** Lists the names in the watch cache, which a plain restore would leave outdated. */
  const cached = async (): Promise<string> => {
    const list = await apiserver.call<{ items: { metadata: { name: string } }[] }>(
      "GET",
      `${configMaps}?resourceVersion=0`,
    );
    return list!.items.map(({ metadata }) => metadata.name).join();
  };
  await site.run(1, "etcdctl snapshot save saved.db");
  await apiserver.call("POST", configMaps, { metadata: { name: "unsaved" } });
  await until(async () => (await cached()) === "saved,unsaved", "the cache has both objects");

  await site.operator.killMembers();
  const [variables = ""] = await commands("recovery.md", "Restore a cluster");
  const printed = await site.run(1, variables);
  const steps = await commands("recovery.md", "Prepare", "Restore from a snapshot");
  const copy = `cp ${site.dir}/saved.db /var/lib/snapshot.db`;
  for (const host of hosts) await site.run(host, shellOn(host), copy, printed, ...steps);
  const start = await commands("recovery.md", "Start the restored members");
  await Promise.all(hosts.map((host) => site.serve(host, printed, ...start)));
  await until(async () => (await cached().catch(String)) === "saved", "the cache has the restored state");
  await apiserver.call("POST", configMaps, { metadata: { name: "unsaved" } });
}

test("the manual's cluster serves kube-apiserver and Prometheus, and is restored under them", { skip }, async (t) => {
  const dir = await temporaryDir();
  const site = new Site(dir.path);
  t.after(() => site.operator.killMembers().then(dir.remove));
  await formCluster(site);
  const apiserver = await connectApiserver(site, t);
  await scrape(site, t);
  await restore(site, apiserver);
  await apiserver.stop();
});
