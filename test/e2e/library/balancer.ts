/** Runs nginx or HAProxy as a gRPC load balancer, with HTTP/2 on both sides. */
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { debianDaemon, freePorts, Member, temporaryDir, until } from "../../support/index.js";

export const balancerNames = ["nginx", "haproxy"] as const;
export type BalancerName = (typeof balancerNames)[number];

/** `rules` are directives of nginx's server block or of HAProxy's listen section. */
type Config = (port: number, backends: readonly string[], rules: string, directory: string) => string;

const configs: Readonly<Record<BalancerName, Config>> = {
  nginx: (port, backends, rules, directory) => `daemon off; master_process off; pid ${directory}/pid; events {}
http {
  access_log off; client_max_body_size 0;
  ${["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${directory};`).join(" ")}
  upstream etcd { ${backends.map((backend) => `server ${backend} max_fails=0;`).join(" ")} keepalive 8; }
  server { listen 127.0.0.1:${port} http2; ${rules} location / { grpc_pass grpc://etcd; } }
}`,
  haproxy: (port, backends, rules) => `global
  maxconn 200
  nbthread 1
listen etcd
  mode http
  timeout connect 60s
  timeout client 600s
  timeout server 600s
  bind 127.0.0.1:${port} proto h2
  ${rules}
${backends.map((backend, i) => `  server member${i} ${backend} proto h2\n`).join("")}`,
};

/**
 * Returns the endpoint of a balancer that sends calls to the backends in turn, until the test ends. A backend may have
 * options. The configuration file starts with `preamble`.
 */
export async function startBalancer(
  t: { after(cleanup: () => Promise<unknown>): void },
  name: BalancerName,
  backends: readonly string[],
  rules = "",
  preamble = "",
): Promise<string> {
  const [command, directory, [port = 0]] = await Promise.all([debianDaemon(name), temporaryDir(), freePorts(1)]);
  const file = join(directory.path, "config");
  const addresses = backends.map((backend) => backend.replace("http://", ""));
  await writeFile(file, preamble + configs[name](port, addresses, rules, directory.path));
  const args = name === "nginx" ? ["-e", "stderr", "-c", file] : ["-db", "-f", file];
  const daemon = Member.launchBare({ command: command!, dataDir: "", clientPort: 0, peerPort: 0 }, args);
  t.after(() => daemon.kill().then(() => directory.remove()));
  const accepts = (): Promise<boolean> => {
    const socket = connect(port, "127.0.0.1");
    return once(socket, "connect").then(
      () => socket.destroy().destroyed,
      () => false,
    );
  };
  await until(accepts, () => `${name} listens: ${daemon.log.join("\n")}`);
  return `127.0.0.1:${port}`;
}
