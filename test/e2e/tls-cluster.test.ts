/**
 * Tests a cluster of etcd-ts and etcd members that authenticate each other by mutual TLS. Peer RPCs, such as promoting
 * a learner, use TLS too.
 */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { connect, type ConnectionOptions } from "node:tls";
import { CertificateAuthority } from "../../src/platform/tls/authority.test-support.js";
import {
  base64,
  Cluster,
  ourCommand,
  temporaryDirOf,
  testWithBoth,
  until,
  type ClusterMember,
} from "../support/index.js";

testWithBoth("a cluster with mutual TLS replicates, grows, and rejects untrusted peers", async (t, { etcd }) => {
  const other = [etcd];
  const dir = temporaryDirOf(t);
  const authority = new CertificateAuthority(dir);
  const own = authority.issue("member");
  const revoked = authority.issue("revoked", { commonName: "member" });
  const crlFile = join(dir, "revoked.crl");
  await writeFile(crlFile, authority.revoke(revoked));
  const flags = [
    `--peer-cert-file=${own.certFile}`,
    `--peer-key-file=${own.keyFile}`,
    `--peer-trusted-ca-file=${authority.certFile}`,
    `--peer-crl-file=${crlFile}`,
    "--peer-cert-allowed-cn=member",
    "--peer-client-cert-auth",
  ];
  const cluster = await Cluster.start([ourCommand(), other, ourCommand()], flags, { peerScheme: "https" });
  t.after(() => cluster.stop());

  const put = async (member: ClusterMember, key: string): Promise<string> => {
    const { header } = await member.callWithRetry("KV/Put", { key: base64(key), value: base64("value") });
    return String((header as { revision?: unknown }).revision);
  };
  let revision = "";
  for (const member of cluster.members) revision = await put(member, member.name);
  assert.equal(new Set(await cluster.hashes(revision)).size, 1);

  // A new learner fetches the member list from its peers, and they forward its promotion to the leader.
  await cluster.add(ourCommand(), { isLearner: true });
  const leader = await cluster.leader();
  const follower = cluster.members.find((member) => member !== leader)!;
  await leader.member!.kill();
  leader.member = null;
  revision = await put(follower, "after");
  await leader.relaunch().ready();
  assert.equal(new Set(await cluster.hashes(revision)).size, 1);

  const ours = cluster.members[0]!;
  const port = Number(new URL(ours.peerUrl).port);
  const getVersion = (options: ConnectionOptions): Promise<string> =>
    new Promise((resolve) => {
      let text = "";
      const socket = connect({ host: "127.0.0.1", port, ca: authority.certificate, ...options });
      socket.on("error", () => {}).on("data", (chunk: Buffer) => (text += chunk.toString()));
      socket.on("close", () => resolve(text));
      socket.write("GET /version HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    });
  const pair = ({ certificate, key }: typeof own): ConnectionOptions => ({ cert: certificate, key });
  assert.match(await getVersion(pair(own)), /^HTTP\/1\.1 200/);
  const second = new CertificateAuthority(join(dir, "second"), "second");
  const stranger = second.issue("member");
  const rejections: readonly [ConnectionOptions, string][] = [
    [{}, "tls: client didn't provide a certificate"],
    [pair(stranger), "certificate signed by unknown authority"],
    [pair(authority.issue("client")), "client certificate authentication failed"],
    [pair(authority.issue("elsewhere", { commonName: "member", hosts: ["10.1.2.3"] })), "not 127.0.0.1"],
    [pair(revoked), "revoked"],
  ];
  for (const [options, why] of rejections) {
    // On a busy machine the handshake may time out, which logs a different reason, so retry.
    await until(async () => {
      assert.equal(await getVersion(options), "", why);
      return ours.member!.log.some((line) => line.includes(why));
    }, why);
  }

  // The CRL and CA files are reloaded when they change.
  const late = authority.issue("late", { commonName: "member" });
  assert.match(await getVersion(pair(late)), /^HTTP/);
  await writeFile(crlFile, authority.revoke(revoked, late));
  await until(async () => (await getVersion(pair(late))) === "", "the new CRL is used");
  await writeFile(authority.certFile, `${authority.certificate}\n${second.certificate}`);
  await until(async () => (await getVersion(pair(stranger))) !== "", "the new CA is trusted");

  // The etcd member closes no connection, so it could still send on those that this member dialed.
  const etcdId = BigInt(await cluster.members[1]!.id()).toString(16);
  const logged = ours.member!.log.length;
  await writeFile(crlFile, authority.revoke(own));
  const hasLost = (kind: string): boolean =>
    ours
      .member!.log.slice(logged)
      .some((line) => ["lost TCP streaming connection", kind, etcdId].every((text) => line.includes(text)));
  await until(() => hasLost("stream-reader-type"), "the dialed connection is closed");
  await until(() => hasLost("stream-writer-type"), "the accepted connection is closed");
});
