/** Tests a cluster whose members reach each other through nginx or HAProxy, as docs/troubleshooting.md shows. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import {
  chooseSeed,
  Cluster,
  debianDaemon,
  Member,
  ourCommand,
  stableLeaderFlags,
  temporaryDir,
  until,
} from "../../support/index.js";
import { ConsistencyChecker } from "./consistency-checker.js";

interface Proxy {
  readonly name: string;
  readonly program: string;
  readonly config: (front: number, back: number, directory: string) => string;
  readonly args: (file: string) => readonly string[];
}

const haproxy = (mode: "http" | "tcp"): Proxy => ({
  name: `HAProxy in ${mode} mode`,
  program: "haproxy",
  config: (front, back) => `global\n maxconn 200\nlisten peer\n mode ${mode}\n timeout connect 50s\n timeout client 50s
 timeout server 50s\n bind 127.0.0.1:${front}\n server etcd 127.0.0.1:${back}\n`,
  args: (file) => ["-db", "-f", file],
});

const temporaryPaths = (directory: string): string =>
  ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${directory};`).join(" ");

const proxies: readonly Proxy[] = [
  {
    name: "nginx, which speaks HTTP/1.0 and buffers responses",
    program: "nginx",
    config: (front, back, directory) => `daemon off; master_process off; pid ${directory}/${front}.pid; events {}
http { access_log off; ${temporaryPaths(directory)}
  server { listen 127.0.0.1:${front}; client_max_body_size 0; location / { proxy_pass http://127.0.0.1:${back}; } } }`,
    args: (file) => ["-e", "stderr", "-c", file],
  },
  haproxy("http"),
  haproxy("tcp"),
];

const accepts = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1", () => (socket.destroy(), resolve(true)));
    socket.on("error", () => resolve(false));
  });

/** One proxy process in front of each peer port. */
class ProxyNetwork {
  readonly #command: readonly string[];
  readonly #proxy: Proxy;
  readonly #directory: string;
  readonly #running = new Map<string, { readonly process: Member; readonly back: number }>();

  constructor(command: readonly string[], proxy: Proxy, directory: string) {
    this.#command = command;
    this.#proxy = proxy;
    this.#directory = directory;
  }

  async listen(url: string, back: number): Promise<void> {
    const front = Number(new URL(url).port);
    const file = join(this.#directory, `${front}.conf`);
    await writeFile(file, this.#proxy.config(front, back, this.#directory));
    const process = Member.launchBare(
      { command: this.#command, dataDir: "", clientPort: 0, peerPort: 0 },
      this.#proxy.args(file),
    );
    this.#running.set(url, { process, back });
    await until(
      () => accepts(front),
      () => `the proxy listens: ${process.log.join("\n")}`,
    );
  }

  /** Kills the proxy, and starts it again after `whileDown`. */
  async restart(url: string, whileDown: () => Promise<unknown>): Promise<void> {
    const { process, back } = this.#running.get(url)!;
    await process.kill();
    await whileDown();
    await this.listen(url, back);
  }

  close(): void {
    for (const { process } of this.#running.values()) process.signal("SIGKILL");
  }
}

for (const proxy of proxies) {
  test(`streams, snapshots and a proxy restart without an election: ${proxy.name}`, async (t) => {
    const command = await debianDaemon(proxy.program);
    if (command === null) return t.skip("needs Debian's packages");
    const dir = await temporaryDir();
    const network = new ProxyNetwork(command, proxy, dir.path);
    t.after(() => (network.close(), dir.remove()));
    const flags = [...stableLeaderFlags, "--snapshot-count=50", "--snapshot-catchup-entries=20"];
    const cluster = await Cluster.start([ourCommand(), ourCommand(), ourCommand()], flags, { network });
    t.after(() => cluster.stop());
    const checker = new ConsistencyChecker(cluster, { seed: chooseSeed(), workers: 4, pauseMsMax: 10 });
    const logged = (text: string): number =>
      cluster.members.flatMap(({ member }) => member!.log).filter((line) => line.includes(text)).length;
    await until(() => logged("established TCP streaming connection") >= 3 * 2 * 4, "all streams are open");
    await checker.load.progress(200, "through the proxies");
    assert.equal(logged("lost TCP streaming connection"), 0);

    const leader = await cluster.leader();
    const { raftTerm } = await leader.status();
    await network.restart(leader.peerUrl, () =>
      until(() => logged("ECONNREFUSED") >= 2, "both followers get ECONNREFUSED"),
    );
    await checker.load.progress(50, "after the proxy's restart");
    assert.equal((await leader.status())["raftTerm"], raftTerm);

    const added = await cluster.add(ourCommand(), { isLearner: true });
    await added.member!.waitForLog("received and saved database snapshot");
    await checker.finish();
  });
}
