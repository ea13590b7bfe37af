/**
 * Tests which certificates real members and our commands trust. test/fuzz/certificates.test.ts covers the verification
 * rules themselves.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { connect } from "node:tls";
import { fetchText, GrpcClient, type TlsOptions } from "../../src/client/index.js";
import { CertificateAuthority, type KeyPair } from "../../src/platform/tls/authority.test-support.js";
import { pem } from "../../src/platform/tls/x509.test-support.js";
import { encodeCertificate, keyOf, type KeyType } from "../fuzz/certificates/certificate.js";
import { draft } from "../fuzz/certificates/scenario.js";
import {
  freePorts,
  Member,
  ourBinaries,
  ourCommand,
  runWithOwnDns,
  temporaryDir,
  temporaryDirOf,
  until,
} from "../support/index.js";
import { programEnv, runProgram, type ProgramResult } from "./pair.js";

async function startMember(
  t: TestContext,
  { certFile, keyFile }: Pick<KeyPair, "certFile" | "keyFile">,
  flags: readonly string[] = [],
  env: NodeJS.ProcessEnv = {},
): Promise<{ member: Member; url: string; socketUrl: string }> {
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const directory = await temporaryDir();
  const [url, socketUrl] = [`https://127.0.0.1:${clientPort}`, `unixs://${join(directory.path, "socket")}`];
  const urls = [`--listen-client-urls=${url},${socketUrl}`, `--advertise-client-urls=${url}`];
  const member = await Member.start({
    command: ourCommand(),
    dataDir: join(directory.path, "data"),
    clientPort,
    peerPort,
    flags: [...urls, `--cert-file=${certFile}`, `--key-file=${keyFile}`, ...flags],
    env: { ...programEnv, ...env },
  });
  t.after(() => member.kill().then(directory.remove));
  return { member, url, socketUrl };
}

const etcdctl = (args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<ProgramResult> =>
  runProgram(ourBinaries.etcdctl, args, { env: { ...programEnv, ...env } });

test("SSL_CERT_FILE and SSL_CERT_DIR select the CAs of --client-cert-auth and of etcdctl", async (t) => {
  const directory = temporaryDirOf(t);
  const [inFile, inDirectory, other] = ["a", "b", "c"].map(
    (name) => new CertificateAuthority(join(directory, name), name),
  );
  const store = join(directory, "store");
  mkdirSync(store);
  writeFileSync(join(store, "any-name"), inDirectory!.certificate);
  writeFileSync(join(store, "damaged.pem"), pem("CERTIFICATE", Buffer.of(1)));
  const env = { SSL_CERT_FILE: inFile!.certFile, SSL_CERT_DIR: `${join(directory, "missing")}:${store}` };
  const { member, url } = await startMember(t, inDirectory!.issue("server"), ["--client-cert-auth"], env);

  const as = ({ certificate, key }: KeyPair): TlsOptions => ({ ca: inDirectory!.certificate, cert: certificate, key });
  for (const trusted of [inFile!, inDirectory!])
    assert.match(await fetchText(url, "/version", as(trusted.issue("client"))), /etcdserver/);
  await assert.rejects(fetchText(url, "/version", as(other!.issue("client"))), /unknown certificate authority/);
  await member.waitForLog("x509: certificate signed by unknown authority");

  const { certFile, keyFile } = inFile!.issue("client");
  const put = [`--endpoints=${url}`, `--cert=${certFile}`, `--key=${keyFile}`, "put", "a", "b"];
  assert.equal((await etcdctl(put, env)).stdout, "OK\n");
  const narrowed = await etcdctl([...put, "--command-timeout=2s"], {
    ...env,
    SSL_CERT_DIR: join(directory, "missing"),
  });
  assert.notEqual(narrowed.code, 0);
  assert.equal(narrowed.stdout, "");
});

test("all of our clients verify the server, over TCP and Unix sockets", async (t) => {
  const directory = temporaryDirOf(t);
  const [authority, other] = [new CertificateAuthority(directory), new CertificateAuthority(directory, "other")];
  const server = authority.issue("server");
  const { url, socketUrl } = await startMember(t, server);
  // The server's own certificate is pinned, which OpenSSL would not accept.
  assert.equal(
    (await etcdctl([`--endpoints=${socketUrl}`, `--cacert=${server.certFile}`, "put", "a", "b"])).stdout,
    "OK\n",
  );

  const status = async (tls: TlsOptions): Promise<number> => {
    const client = new GrpcClient(url, 60_000, tls);
    try {
      return (await client.unary("/etcdserverpb.Maintenance/Status", new Uint8Array())).length;
    } finally {
      client.close();
    }
  };
  assert.ok((await status({ ca: server.certificate })) > 0);
  assert.ok((await status({ ca: other.certificate, skipVerify: true })) > 0);
  await assert.rejects(status({ ca: other.certificate }), /signed by unknown authority/);
  await assert.rejects(status({ ca: authority.certificate, serverName: "other.test" }), /not other\.test/);
  await assert.rejects(fetchText(url, "/version", { ca: other.certificate }), /signed by unknown authority/);
});

test("etcdctl and the proxy report the key of another certificate in one line", async (t) => {
  const authority = new CertificateAuthority(temporaryDirOf(t));
  const mismatched = [
    `--cert=${authority.issue("a", { commonName: "" }).certFile}`,
    `--key=${authority.issue("b").keyFile}`,
  ];
  const stderr = "Error: tls: private key does not match public key\n";
  assert.deepEqual(await etcdctl([...mismatched, "get", "a"]), { stdout: "", stderr, code: 128 });
  const [port] = await freePorts(1);
  const proxy = await runProgram(ourCommand()[0]!, [
    "grpc-proxy",
    "start",
    `--listen-addr=127.0.0.1:${port}`,
    ...mismatched,
  ]);
  assert.equal(proxy.code, 1);
  assert.match(proxy.stderr, /tls: private key does not match public key/);
});

test("OpenSSL and a member verify each other's signatures, with every key type and a partly usable suite list", async (t) => {
  const directory = temporaryDirOf(t);
  const files = { certFile: join(directory, "own.crt"), keyFile: join(directory, "own.key") };
  const install = (keyType: KeyType): { cert: string; key: string } => {
    const own = { ...draft("own", 1, false), keyType };
    const cert = pem("CERTIFICATE", encodeCertificate(own, own));
    const key = String(keyOf(own).key.export({ type: "pkcs8", format: "pem" }));
    writeFileSync(files.certFile, cert);
    writeFileSync(files.keyFile, key);
    return { cert, key };
  };
  install("P-256");
  const suites = [
    "ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "RSA_WITH_AES_128_CBC_SHA",
  ];
  const flags = [
    `--trusted-ca-file=${files.certFile}`,
    `--cipher-suites=${suites.map((name) => `TLS_${name}`).join()}`,
  ];
  const { member } = await startMember(t, files, flags);
  assert.match(await member.waitForLog("ignoring unsupported cipher suites"), /\["TLS_RSA_WITH_AES_128_CBC_SHA"\]/);

  const reloads = (): number => member.log.filter((line) => line.includes('"reloaded TLS files"')).length;
  for (const [i, keyType] of (["rsa-1024", "rsa-8192", "P-384", "P-521", "ed25519"] as const).entries()) {
    const own = install(keyType);
    await until(() => reloads() > i, `the member has loaded the ${keyType} key`);
    for (const maxVersion of ["TLSv1.2", "TLSv1.3"] as const) {
      // In TLS 1.2, OpenSSL accepts only certificates on the curves that it offers.
      const options = {
        ...own,
        ca: own.cert,
        maxVersion,
        ciphers: "DEFAULT:@SECLEVEL=1",
        ecdhCurve: "X25519:P-384:P-521",
      };
      const socket = connect({ host: "127.0.0.1", port: member.port, ...options });
      socket.write("GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n");
      assert.match(String(await once(socket, "data")), /^HTTP\/1.1 200/, `${keyType} ${maxVersion}`);
      socket.destroy();
    }
  }
});

test("the peer port finds a certificate's host by any of its names, also during a DNS outage", (t) =>
  runWithOwnDns(t, new URL("tls-peer-names.js", import.meta.url)));
