/** Tests that a member exports spans to a collector that requires mutual TLS, configured only by OTEL_* variables. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createSecureServer, type IncomingHttpHeaders } from "node:http2";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { CertificateAuthority } from "../../../src/platform/tls/authority.test-support.js";
import { base64, callAt, Member, optionsWithFixedIds, ourCommand, temporaryDirOf, until } from "../../support/index.js";

test("spans reach a dns:/// collector over mutual TLS, with the configured header", async (t) => {
  const directory = temporaryDirOf(t);
  const authority = new CertificateAuthority(directory);
  const { certFile, keyFile } = authority.issue("leaf", { hosts: ["127.0.0.1"] });
  const pem = { ca: authority.certificate, cert: readFileSync(certFile), key: readFileSync(keyFile) };

  const requests: IncomingHttpHeaders[] = [];
  const collector = createSecureServer({ ...pem, requestCert: true, rejectUnauthorized: true });
  collector.on("stream", (stream, headers) => {
    requests.push(headers);
    stream.on("error", () => {}).close();
  });
  await once(collector.listen(0, "127.0.0.1"), "listening");
  t.after(() => collector.close());

  const options = await optionsWithFixedIds(ourCommand(), join(directory, "data"), [
    "--enable-distributed-tracing",
    "--distributed-tracing-sampling-rate=1000000",
    `--distributed-tracing-address=dns:///127.0.0.1:${(collector.address() as AddressInfo).port}`,
  ]);
  const env = {
    PATH: process.env["PATH"],
    OTEL_BSP_SCHEDULE_DELAY: "1",
    OTEL_EXPORTER_OTLP_HEADERS: "x-tenant=blue",
    OTEL_EXPORTER_OTLP_CERTIFICATE: authority.certFile,
    OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE: certFile,
    OTEL_EXPORTER_OTLP_CLIENT_KEY: keyFile,
  };
  const member = await Member.start({ ...options, env });
  try {
    await callAt(member.port, "KV/Put", { key: base64("k") });
    await until(() => requests.length > 0 || member.log.some((line) => line.includes("failed to export")), "an export");
    assert.equal(requests[0]?.["x-tenant"], "blue", member.log.at(-1));
  } finally {
    await member.kill();
  }
});
