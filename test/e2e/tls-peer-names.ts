/**
 * Tests, with real DNS queries, the peer port's check that a certificate names the host that the connection comes from.
 * tls-trust.test.ts runs this script in a network namespace, where it is the system's DNS server.
 */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { closeSync } from "node:fs";
import { tlsDialConfig, TlsSockets, type NativeTlsConfig } from "../../src/platform/native/index.js";
import { CertificateAuthority } from "../../src/platform/tls/authority.test-support.js";
import { anonymousDialConfig } from "../../src/platform/tls/index.js";
import { serveDns, temporaryDir } from "../support/index.js";

let isDown = false;
const dns = await serveDns(
  {
    srv: {},
    addresses: { "two.peers.test": "127.0.0.2" },
    pointers: { "3.0.0.127.in-addr.arpa": ["three.clients.test", "three.peers.test"] },
    ignores: () => isDown,
  },
  53,
);
const directory = await temporaryDir();
const authority = new CertificateAuthority(directory.path);

function tlsConfigFor(...hosts: readonly string[]): NativeTlsConfig {
  const { certificate, key } = authority.issue("member", { hosts });
  const [own, ownKey, trustedCas] = [certificate, key, authority.certificate].map((text) => Buffer.from(text));
  return { ...anonymousDialConfig(), certificate: own!, key: ownKey!, trustedCas: trustedCas! };
}

const events = new EventEmitter();
const sockets: TlsSockets = new TlsSockets(tlsConfigFor("127.0.0.1"), () => {
  const { accepted, rejected } = sockets.takeEvents();
  for (const { fd } of accepted) closeSync(fd);
  if (accepted.length + rejected.length > 0) events.emit("verdict", rejected[0]?.error ?? "accepted");
});
const port = Number(
  sockets.listen({ host: "127.0.0.1", port: 0 }, { reusePort: false, checksHosts: true }).split(":")[1],
);

async function verdict(localAddress: string, ...names: readonly string[]): Promise<string> {
  const destination = { host: "127.0.0.1", port, path: null, serverName: "127.0.0.1", localAddress };
  const { fd } = sockets.dial(destination, tlsDialConfig(tlsConfigFor(...names)));
  const [result] = (await once(events, "verdict")) as [string];
  closeSync(fd);
  return result;
}

try {
  for (isDown of [false, true]) {
    assert.equal(await verdict("127.0.0.2", "gone.peers.test", "two.peers.test"), "accepted");
    // Only the second PTR record matches.
    assert.equal(await verdict("127.0.0.3", "*.peers.test"), "accepted");
    assert.equal(
      await verdict("127.0.0.2", "*.peers.test"),
      'tls: "127.0.0.2" does not match any of DNSNames ["*.peers.test"]',
    );
  }
  assert.match(await verdict("127.0.0.4", "two.peers.test"), /does not match .*temporary failure in name resolution/);
} finally {
  sockets.close();
  dns.close();
  await directory.remove();
}
