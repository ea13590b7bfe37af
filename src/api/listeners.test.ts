import assert from "node:assert/strict";
import { test } from "node:test";
import { parseUrls } from "../platform/config/index.js";
import { edgeListeners } from "./listeners.js";

const paths = { clients: "/http", metrics: "/metrics" };
const options = (clients: string, http = "", metrics = "") => ({
  listenClientUrls: parseUrls(clients),
  listenClientHttpUrls: http === "" ? [] : parseUrls(http),
  listenMetricsUrls: metrics === "" ? [] : parseUrls(metrics),
  clientSkipClientSanVerification: false,
});

test("a URL's scheme determines its transport and TLS mode", () => {
  assert.deepEqual(edgeListeners(options("http://[::1]:1,unix:///a/b,unix://c:5/d"), paths), [
    { address: { host: "::1", port: 1 }, grpc: true, httpSocketPath: "/http" },
    { address: { path: "/a/b" }, grpc: true, httpSocketPath: "/http" },
    { address: { path: "c:5/d" }, grpc: true, httpSocketPath: "/http" },
  ]);
  assert.deepEqual(edgeListeners(options("https://127.0.0.1:1,http://127.0.0.1:1,unixs:///a"), paths), [
    { address: { host: "127.0.0.1", port: 1 }, grpc: true, httpSocketPath: "/http", tls: "both" },
    { address: { path: "/a" }, grpc: true, httpSocketPath: "/http", tls: "only" },
  ]);
});

test("metrics listeners verify client certificate SANs unless that is disabled", () => {
  const checks = (clientSkipClientSanVerification: boolean): unknown[] =>
    edgeListeners({ ...options("http://a:1", "", "https://a:2"), clientSkipClientSanVerification }, paths).map(
      ({ checksHosts }) => checksHosts,
    );
  assert.deepEqual(
    [checks(false), checks(true)],
    [
      [undefined, true],
      [undefined, false],
    ],
  );
});

test("the option determines which protocols its URLs serve", () => {
  assert.deepEqual(edgeListeners(options("http://127.0.0.1:1", "unix:///b", "unix:///c,http://0.0.0.0:2"), paths), [
    { address: { host: "127.0.0.1", port: 1 }, grpc: true },
    { address: { path: "/b" }, grpc: false, httpSocketPath: "/http" },
    {
      address: { host: "0.0.0.0", port: 2 },
      grpc: false,
      httpSocketPath: "/metrics",
      isMetrics: true,
      checksHosts: true,
    },
    { address: { path: "/c" }, grpc: false, httpSocketPath: "/metrics", isMetrics: true, checksHosts: true },
  ]);
});
