/** Tests TLS on the client listeners: an unmodified etcdctl, HTTP, and rejected clients. All cases share one server. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { connect as connectHttp2, type ClientHttp2Session, type OutgoingHttpHeaders } from "node:http2";
import { request } from "node:https";
import { connect as connectPlainly } from "node:net";
import { join } from "node:path";
import { after, before, describe } from "node:test";
import { connect, type ConnectionOptions, type TLSSocket } from "node:tls";
import { CertificateAuthority, type KeyPair } from "../../src/platform/tls/authority.test-support.js";
import {
  base64,
  decodeMessage,
  encodeMessage,
  etcdTest,
  frame,
  freePorts,
  Member,
  ourCommand,
  temporaryDir,
  test,
  unframe,
  until,
  type TemporaryDir,
  useManyCores,
} from "../support/index.js";
import { runOwnEtcdctl } from "./own-etcdctl.js";
import { runProgram, type ProgramResult } from "./pair.js";

useManyCores();

interface HttpResult {
  readonly status: number | undefined;
  readonly body: string;
}

describe("client TLS", () => {
  let dir: TemporaryDir;
  let authority: CertificateAuthority;
  let server: KeyPair;
  let client: KeyPair;
  let revoked: KeyPair;
  let crlFile = "";
  /** Flags for a member that authenticates clients by their certificates. */
  let secureFlags: readonly string[];
  let member: Member;
  let port = 0;
  let metricsPort = 0;

  const tlsOptions = (pair: KeyPair | null, options: ConnectionOptions = {}): ConnectionOptions => ({
    host: "127.0.0.1",
    port,
    ca: authority.certificate,
    ...(pair && { cert: pair.certificate, key: pair.key }),
    ...options,
  });

  const sendHttps = (path: string, options: ConnectionOptions, body = ""): Promise<HttpResult> =>
    new Promise((resolve, reject) => {
      const outgoing = request({ ...options, path, method: body === "" ? "GET" : "POST", agent: false }, (response) => {
        let text = "";
        response.on("data", (chunk: Buffer) => (text += chunk.toString()));
        response.on("end", () => resolve({ status: response.statusCode, body: text }));
      });
      outgoing.on("error", reject).end(body);
    });

  /** Returns whether the server serves a client that connects with these options. */
  const isServed = (options: ConnectionOptions): Promise<boolean> =>
    sendHttps("/version", options).then(
      ({ status }) => status === 200,
      () => false,
    );

  const certificates = (): readonly string[] => [
    `--cacert=${authority.certFile}`,
    `--cert=${client.certFile}`,
    `--key=${client.keyFile}`,
  ];
  const ctlBy =
    (etcdctl: string) =>
    (...args: string[]): Promise<ProgramResult> =>
      runProgram(etcdctl, [`--endpoints=https://127.0.0.1:${port}`, ...certificates(), ...args]);

  before(async () => {
    dir = await temporaryDir();
    authority = new CertificateAuthority(join(dir.path, "pki"));
    server = authority.issue("server");
    client = authority.issue("client", { hosts: [] });
    revoked = authority.issue("revoked");
    crlFile = join(dir.path, "revoked.crl");
    await writeFile(crlFile, authority.revoke(revoked));
    secureFlags = [
      `--cert-file=${server.certFile}`,
      `--key-file=${server.keyFile}`,
      `--trusted-ca-file=${authority.certFile}`,
      `--client-crl-file=${crlFile}`,
      "--client-cert-auth",
    ];
    const [clientPort = 0, peerPort = 0, other = 0] = await freePorts(3);
    [port, metricsPort] = [clientPort, other];
    member = await Member.start({
      command: ourCommand(),
      dataDir: join(dir.path, "data"),
      clientPort,
      peerPort,
      flags: [
        `--listen-client-urls=https://127.0.0.1:${clientPort}`,
        `--advertise-client-urls=https://127.0.0.1:${clientPort}`,
        `--listen-metrics-urls=https://127.0.0.1:${metricsPort}`,
        ...secureFlags,
        "--host-whitelist=elsewhere",
      ],
    });
  });

  after(async () => {
    await member?.kill();
    await dir.remove();
  });

  etcdTest("etcdctl puts, gets and watches", async (_, { etcdctl }) => {
    const ctl = ctlBy(etcdctl);
    assert.deepEqual(await ctl("put", "foo", "bar"), { stdout: "OK\n", stderr: "", code: 0 });
    assert.equal((await ctl("get", "foo")).stdout, "foo\nbar\n");
    const long = "x".repeat(1_000_000);
    const args = [`--endpoints=https://127.0.0.1:${port}`, `--cacert=${authority.certFile}`];
    const own = [`--cert=${client.certFile}`, `--key=${client.keyFile}`];
    assert.equal((await runProgram(etcdctl, [...args, ...own, "put", "long"], { stdin: long })).stdout, "OK\n");
    assert.equal((await ctl("get", "long", "--print-value-only")).stdout, `${long}\n`);
    const watch = spawn(etcdctl, [...args, ...own, "watch", "foo", "--rev=1"], { stdio: ["ignore", "pipe", "ignore"] });
    let seen = "";
    watch.stdout.on("data", (chunk: Buffer) => (seen += chunk.toString()));
    await until(() => seen.includes("PUT\nfoo\nbar\n"), "the watch reports the put");
    watch.kill();
  });

  test("accepts a server name that is not a host name, and still verifies the client", async () => {
    const handshakes: readonly ConnectionOptions[] = [
      { minVersion: "TLSv1.3" },
      { maxVersion: "TLSv1.2" },
      // The server does not support the first group, so it requests a second ClientHello.
      { ecdhCurve: "X448:X25519" },
      { ecdhCurve: "P-384" },
    ];
    for (const servername of [`localhost:${port}`, "[::1]", "[::1]:2379", "outbound|2379||etcd", "a".repeat(255)]) {
      for (const handshake of handshakes) {
        const options = { ...handshake, servername, checkServerIdentity: () => undefined };
        assert.equal(await isServed(tlsOptions(client, options)), true, JSON.stringify(options));
        if (servername === "[::1]") assert.equal(await isServed(tlsOptions(revoked, options)), false);
      }
    }
  });

  test("our etcdctl puts and gets", async () => {
    const own = (scheme: string, ...args: string[]): Promise<ProgramResult> =>
      runOwnEtcdctl([`--endpoints=${scheme}127.0.0.1:${port}`, ...certificates(), ...args]);
    assert.deepEqual(await own("https://", "put", "own", "1"), { stdout: "OK\n", stderr: "", code: 0 });
    assert.equal((await own("", "get", "own")).stdout, "own\n1\n");
  });

  test("serves HTTP on the gRPC port, for any Host header", async () => {
    const own = tlsOptions(client);
    assert.equal((await sendHttps("/health", own)).body, '{"health":"true","reason":""}');
    const key = Buffer.from("json").toString("base64");
    assert.equal((await sendHttps("/v3/kv/put", own, JSON.stringify({ key, value: key }))).status, 200);
    const { body } = await sendHttps("/v3/kv/range", own, JSON.stringify({ key }));
    assert.match(body, new RegExp(`"value":"${key}"`));
    assert.equal((await sendHttps("/version", { ...own, ALPNProtocols: ["http/1.1"] })).status, 200);
    const metrics = await sendHttps("/metrics", { ...own, port: metricsPort });
    assert.match(
      metrics.body,
      new RegExp(`etcd_tls_certificate_expiration_timestamp_seconds{file="${server.certFile}"}`),
    );
  });

  /**
   * Sends an HTTP/2 request. `onText` is called with the response body received so far, and returns true to end the
   * request early.
   */
  const sendHttp2 = (
    session: ClientHttp2Session,
    headers: OutgoingHttpHeaders,
    body: string | Uint8Array = "",
    onText: (text: string) => boolean = () => false,
  ): Promise<HttpResult & { readonly bytes: Buffer }> =>
    new Promise((resolve, reject) => {
      const stream = session.request({ ":method": body === "" ? "GET" : "POST", ...headers });
      const chunks: Buffer[] = [];
      let status = 0;
      const done = (): void => {
        const bytes = Buffer.concat(chunks);
        resolve({ status, body: bytes.toString(), bytes });
      };
      stream.on("response", (fields) => (status = fields[":status"] ?? 0));
      stream.on("data", (chunk: Buffer) => {
        chunks.push(chunk);
        if (!onText(Buffer.concat(chunks).toString())) return;
        done();
        stream.close();
      });
      stream.on("end", done).on("error", reject);
      if (body !== "") stream.end(body);
    });

  test("a client that offers both HTTP versions gets HTTP/2, for gRPC and all other requests", async () => {
    const own = { ...tlsOptions(client), ALPNProtocols: ["h2", "http/1.1"] };
    const session = connectHttp2(`https://127.0.0.1:${port}`, own);
    const failed = new Promise<never>((_, reject) => session.on("error", reject));
    const run = async (): Promise<void> => {
      assert.equal((await sendHttp2(session, { ":path": "/health" })).body, '{"health":"true","reason":""}');
      assert.equal((await sendHttp2(session, { ":path": "/nothing" })).status, 404);
      const json = { "content-type": "application/json" };
      const [key, value] = [base64("both"), base64("x".repeat(1_000_000))];
      const put = await sendHttp2(session, { ":path": "/v3/kv/put", ...json }, JSON.stringify({ key, value }));
      assert.equal(put.status, 200, put.body);
      const type = { "content-type": "application/grpc", te: "trailers" };
      const range = frame(encodeMessage("etcdserverpb.RangeRequest", { key }));
      const { bytes } = await sendHttp2(session, { ":path": "/etcdserverpb.KV/Range", ...type }, range);
      const { plain } = decodeMessage("etcdserverpb.RangeResponse", unframe(bytes)[0]!);
      assert.equal(plain["count"], "1");
      const got = await sendHttp2(session, { ":path": "/v3/kv/range", ...json }, JSON.stringify({ key }));
      assert.equal((JSON.parse(got.body) as { kvs: { value: string }[] }).kvs[0]!.value, value);
      const watched = JSON.stringify({ create_request: { key, start_revision: "1" } });
      const watch = await sendHttp2(session, { ":path": "/v3/watch", ...json }, watched, (text) =>
        text.includes("events"),
      );
      assert.match(watch.body, /"created":true/);
    };
    await Promise.race([run(), failed]);
    session.destroy();
    const metrics = connectHttp2(`https://127.0.0.1:${metricsPort}`, own);
    assert.equal((await sendHttp2(metrics, { ":path": "/health" })).status, 200);
    metrics.destroy();
  });

  test("the metrics port accepts a client certificate only from the hosts that it names", async () => {
    const elsewhere = tlsOptions(authority.issue("elsewhere", { hosts: ["10.1.2.3"] }));
    assert.ok(await isServed(elsewhere));
    assert.ok(!(await isServed({ ...elsewhere, port: metricsPort })));
    await member.waitForLog("x509: certificate is valid for 10.1.2.3, not 127.0.0.1");
    const named = tlsOptions(authority.issue("named", { hosts: ["etcd.invalid"] }));
    assert.ok(!(await isServed({ ...named, port: metricsPort })));
    await member.waitForLog("does not match any of DNSNames");
  });

  test("accepts client certificates with P-521 keys or the CA flag", async () => {
    for (const options of [{ curve: "P-521" }, { isCa: true }, { curve: "P-521", isCa: true }] as const)
      assert.ok(await isServed(tlsOptions(authority.issue("other", options))), JSON.stringify(options));
    const stranger = new CertificateAuthority(join(dir.path, "signer"), "signer").issue("stranger", { isCa: true });
    assert.ok(!(await isServed(tlsOptions(stranger))));
  });

  test("accepts TLS 1.2 and 1.3, and rejects an unknown ALPN protocol", async () => {
    const own = tlsOptions(client);
    for (const version of ["TLSv1.2", "TLSv1.3"] as const)
      assert.ok(await isServed({ ...own, minVersion: version, maxVersion: version }), version);
    assert.ok(!(await isServed({ ...own, ALPNProtocols: ["spdy/3"] })));
  });

  const rejections: readonly [string, () => ConnectionOptions, RegExp][] = [
    ["no certificate", () => tlsOptions(null), /client didn't provide a certificate/],
    [
      "an expired certificate",
      () => tlsOptions(authority.issue("old", { from: new Date(Date.now() - 48 * 3_600_000), days: 1 })),
      /certificate has expired or is not yet valid/,
    ],
    [
      "a certificate from another CA",
      () => tlsOptions(new CertificateAuthority(join(dir.path, "other"), "other").issue("stranger")),
      /certificate signed by unknown authority/,
    ],
    ["a revoked certificate", () => tlsOptions(revoked), /transport: certificate serial [0-9a-f]+ revoked/],
  ];
  for (const [what, options, line] of rejections) {
    test(`${what} is rejected, and the reason is logged`, async () => {
      const isLogged = (text: string): boolean =>
        text.includes("rejected connection on client endpoint") && line.test(text);
      // On a busy machine the handshake may time out, which logs a different reason, so retry.
      const isRejected = async (): Promise<boolean> => {
        assert.ok(!(await isServed(options())));
        return member.log.some(isLogged);
      };
      await until(isRejected, `a line with ${line}`);
    });
  }

  // GHSA-3wh4-j44w-pg92: in etcd, such a port bypassed the CRL.
  test("a gRPC-only port also rejects a revoked certificate", async (t) => {
    const [clientPort = 0, peerPort = 0, httpPort = 0] = await freePorts(3);
    const flags = [
      `--listen-client-urls=https://127.0.0.1:${clientPort}`,
      `--advertise-client-urls=https://127.0.0.1:${clientPort}`,
      `--listen-client-http-urls=https://127.0.0.1:${httpPort}`,
      ...secureFlags,
    ];
    const dataDir = join(dir.path, "grpc-alone");
    const other = await Member.start({ command: ourCommand(), dataDir, clientPort, peerPort, flags });
    t.after(() => other.kill());
    const isRejected = async (): Promise<boolean> => {
      const socket = connect(tlsOptions(revoked, { port: clientPort, ALPNProtocols: ["h2"] }));
      socket.on("error", () => {}).on("secureConnect", () => socket.end());
      await new Promise((resolve) => socket.resume().once("close", resolve));
      return other.log.some((line) => /certificate serial [0-9a-f]+ revoked/.test(line));
    };
    await until(isRejected, "the reason is logged");
  });

  test("plaintext is rejected, and the reason is logged", async () => {
    const socket = connectPlainly(port, "127.0.0.1");
    socket.on("error", () => {});
    socket.write("GET /health HTTP/1.1\r\nHost: a\r\n\r\n");
    const closed = new Promise((resolve) => socket.once("close", resolve));
    socket.resume();
    await closed;
    await member.waitForLog("first record does not look like a TLS handshake");
  });

  // GHSA-6vch-q96h-7gc3: etcd kept such handshakes open forever.
  test("a handshake that never completes times out and does not block other clients", async () => {
    const silent = Array.from({ length: 50 }, () => connectPlainly(port, "127.0.0.1").on("error", () => {}));
    const closed = silent.map((socket) => new Promise((resolve) => socket.resume().once("close", resolve)));
    silent[0]!.write(Buffer.from([22, 3, 1, 2, 0, 1]));
    assert.ok(await isServed(tlsOptions(client)));
    await Promise.all(closed);
    await member.waitForLog("i/o timeout");
  });

  etcdTest("the certificate's common name identifies the user", async (_, { etcdctl }) => {
    const ctl = ctlBy(etcdctl);
    for (const line of [
      "user add root --no-password",
      "user grant-role root root",
      "user add client --no-password",
      "role add app",
      "role grant-permission app readwrite app",
      "user grant-role client app",
      "auth enable",
    ])
      assert.equal((await ctl(...line.split(" "))).code, 0, line);
    assert.equal((await ctl("put", "app", "1")).stdout, "OK\n");
    assert.match((await ctl("put", "other", "1")).stderr, /permission denied/);
    const { status, body } = await sendHttps("/v3/kv/range", tlsOptions(client), "{}");
    assert.equal(status, 400);
    assert.match(body, /^CommonName of client sending a request against gateway will be ignored/);
    const root = authority.issue("root");
    const asRoot = [`--cert=${root.certFile}`, `--key=${root.keyFile}`];
    assert.equal((await ctl(...asRoot, "auth", "disable")).code, 0);
  });

  test("closes the connections of a certificate that is revoked later, and no others", async (t) => {
    const leaver = authority.issue("leaver");
    const open = async (pair: KeyPair, options: ConnectionOptions): Promise<TLSSocket> => {
      const socket = connect(tlsOptions(pair, options)).on("error", () => {});
      t.after(() => socket.destroy());
      await once(socket, "secureConnect");
      return socket;
    };
    const getHealth = async (socket: TLSSocket): Promise<void> => {
      socket.write("GET /health HTTP/1.1\r\nHost: a\r\n\r\n");
      assert.match(String(await once(socket, "data")), /^HTTP\/1\.1 200/);
    };
    const [kept, ...sockets] = [
      await open(client, {}),
      await open(leaver, {}),
      await open(leaver, { port: metricsPort }),
    ];
    for (const socket of [kept, ...sockets]) await getHealth(socket);
    const session = connectHttp2(`https://127.0.0.1:${port}`, tlsOptions(leaver)).on("error", () => {});
    t.after(() => session.destroy());
    const watch = session.request({
      ":method": "POST",
      ":path": "/etcdserverpb.Watch/Watch",
      "content-type": "application/grpc",
    });
    watch
      .on("error", () => {})
      .write(frame(encodeMessage("etcdserverpb.WatchRequest", { create_request: { key: base64("secret") } })));
    await once(watch, "data");

    await writeFile(crlFile, authority.revoke(revoked, leaver));
    await until(() => session.destroyed && sockets.every((socket) => socket.destroyed), "the connections are closed");
    await getHealth(kept);
  });

  test("reloads certificates, CRLs and CAs without a restart", async () => {
    const serialOf = (): Promise<string> =>
      new Promise((resolve, reject) => {
        const socket = connect(tlsOptions(client), () => {
          resolve(socket.getPeerCertificate().serialNumber);
          socket.destroy();
        });
        socket.on("error", reject);
      });
    const previous = await serialOf();
    // During a rotation the certificate and key files can briefly mismatch. A mismatched pair must not be used.
    const key = server.key;
    authority.issue("server");
    await until(async () => (await serialOf()) !== previous, "the new certificate is used");
    const now = await serialOf();
    await writeFile(server.keyFile, key);
    await member.waitForLog("failed to reload TLS files");
    assert.equal(await serialOf(), now);
    // etcd's --auto-tls generates P-521 keys.
    authority.issue("server", { curve: "P-521" });
    await until(async () => (await serialOf()) !== now, "the P-521 key is used");

    const late = authority.issue("late");
    assert.ok(await isServed(tlsOptions(late)));
    await writeFile(crlFile, authority.revoke(revoked, late));
    await until(async () => !(await isServed(tlsOptions(late))), "the new CRL is used");
    const second = new CertificateAuthority(join(dir.path, "second"), "second");
    const guest = tlsOptions(second.issue("guest"));
    assert.ok(!(await isServed(guest)));
    await writeFile(authority.certFile, `${authority.certificate}\n${second.certificate}`);
    await until(() => isServed(guest), "the new CA is trusted");
  });
});
