/**
 * Sets up the network namespace in which the programs of this directory run, and starts processes in it. The machine
 * has the addresses 192.0.2.1, 2001:db8::1 and fe80::1%cable0. Packets for the rest of these networks are dropped.
 */
import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { networkInterfaces, tmpdir } from "node:os";
import { join } from "node:path";
import { CertificateAuthority } from "../../../src/platform/tls/authority.test-support.js";
import { hangMs, Member } from "../../support/index.js";

assert.deepEqual(Object.keys(networkInterfaces()), ["lo"], "must run in a new network namespace");

export const dir = mkdtempSync(join(tmpdir(), "addresses-"));
process.once("exit", () => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));
process.chdir(dir);

export const cableIndex = 77;
execFileSync("ip", ["-batch", "-"], {
  input: `link add cable0 index ${cableIndex} type veth peer name cable1
    link set cable0 arp off up
    link set cable1 up
    address add 192.0.2.1/24 dev cable0
    address add 2001:db8::1/64 dev cable0 nodad
    address add fe80::1/64 dev cable0 nodad\n`,
});

const hosts = [
  "127.0.0.1 localhost",
  "::1 localhost ip6-localhost",
  // So many that a dialer exceeds every time limit if it waits for each.
  ...Array.from({ length: 70 }, (_, i) => `2001:db8::1:${i} filtered.test`),
  "192.0.2.1 filtered.test",
  "2001:db8::2 late.test",
  "192.0.2.2 late.test",
];
for (const [name, text] of Object.entries({ hosts: hosts.join("\n"), "host.conf": "multi on" })) {
  writeFileSync(name, `${text}\n`);
  execFileSync("mount", ["--bind", name, `/etc/${name}`]);
}

export const authority = new CertificateAuthority(dir);
const { certFile, keyFile } = authority.issue("member", {
  hosts: ["localhost", "ip6-localhost", "filtered.test", "127.0.0.1", "192.0.2.1", "::1", "fe80::1"],
});
export const clientTlsFlags = [`--cert-file=${certFile}`, `--key-file=${keyFile}`];
export const peerTlsFlags = [
  `--peer-cert-file=${certFile}`,
  `--peer-key-file=${keyFile}`,
  `--peer-trusted-ca-file=${authority.certFile}`,
];

export function launch(program: string, ...args: string[]): Member {
  return Member.launchBare({ command: [program], dataDir: dir, clientPort: 0, peerPort: 0 }, args);
}

/** Starts a cluster in which member i serves clients at port 2000 + i. */
export async function startCluster(
  members: readonly (readonly [program: string, peerUrl: string])[],
): Promise<Member[]> {
  const started = members.map(([program, peerUrl], i) =>
    launch(
      program,
      `--name=m${i}`,
      `--listen-client-urls=http://[::]:${2000 + i},https://[::]:${2100 + i}`,
      `--advertise-client-urls=http://127.0.0.1:${2000 + i}`,
      `--listen-peer-urls=${peerUrl.replace(/\/\/.*:/, "//[::]:")}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
      `--initial-cluster=${members.map(([, url], n) => `m${n}=${url}`).join()}`,
      ...clientTlsFlags,
      ...peerTlsFlags,
    ),
  );
  await Promise.all(started.map((member) => member.ready()));
  return started;
}

/** Returns the endpoints that `etcdctl endpoint health` reports as healthy. */
export function healthyEndpoints(
  etcdctl: string,
  endpoints: readonly string[],
  flags: readonly string[] = [],
  timeoutMs = hangMs,
): Promise<string[]> {
  const timeouts = [`--dial-timeout=${timeoutMs}ms`, `--command-timeout=${timeoutMs}ms`];
  const args = ["endpoint", "health", `--endpoints=${endpoints.join()}`, ...timeouts, ...flags];
  return new Promise((resolve) =>
    execFile(etcdctl, args, (_, stdout) =>
      resolve(endpoints.filter((each) => `\n${stdout}`.includes(`\n${each} is healthy`))),
    ),
  );
}
