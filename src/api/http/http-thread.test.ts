import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { get } from "node:http";
import { join } from "node:path";
import { after, test } from "node:test";
import { AlarmBoard, silentLogger } from "../../platform/base/index.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { Mailbox } from "../../platform/native/index.js";
import type { HttpWorkerData } from "./http-messages.js";
import { HttpThread } from "./http-thread.js";
import { unknownState } from "./server-state.js";

const dir = temporaryDirOf({ after });

async function start(
  change: Partial<HttpWorkerData>,
  onFailure: (error: Error) => void = () => {},
): Promise<HttpThread> {
  const data: HttpWorkerData = {
    socketPath: join(dir, "http"),
    metricsSocketPath: undefined,
    logsDebug: false,
    isAudited: false,
    samplesLoad: false,
    profiling: null,
    slowAfterMs: 300,
    mailboxHandle: new Mailbox(1 << 20).handle,
    served: ["/etcdserverpb.KV/Range"],
    enableGateway: true,
    corsOrigins: [],
    hostWhitelist: [],
    serverVersion: "3.7.5",
    messageBytesMax: 2 << 20,
    requestTimeoutMs: 7000,
    state: unknownState,
    alarmBoard: new AlarmBoard().memory,
    ...change,
  };
  const metricsTexts = (): Promise<string[]> => Promise.resolve([]);
  const debugVars = (): string => '{"vars":1}';
  const thread = new HttpThread({
    data,
    metricsTexts,
    debugVars,
    profiles: metricsTexts,
    earlyRead: (isSerializable) => Promise.resolve(isSerializable ? [] : ["no quorum"]),
    onCallEnded: () => {},
    logger: silentLogger,
    onFailure,
  });
  await thread.listening;
  return thread;
}

function httpGet(socketPath: string, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    get({ socketPath, path, agent: false }, (response) => {
      response.setEncoding("utf8");
      let text = "";
      response.on("data", (chunk: string) => (text += chunk)).on("end", () => resolve(text));
    }).on("error", reject);
  });
}

const decided = { ...unknownState, hasLeader: true, clusterVersion: "3.7.0", storageVersion: "3.7.0" };
const versions = '{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}';
const undecided = '{"etcdserver":"3.7.5","etcdcluster":"not_decided","storage":"unknown"}';

test("keeps trying to start for as long as that fails", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  // No thread can start while its data cannot be cloned.
  const corsOrigins = [Symbol() as never];
  const starting = start({ socketPath: join(dir, "late"), corsOrigins });
  for (let second = 0; second < 100; second++) t.mock.timers.tick(1000);
  corsOrigins.pop();
  t.mock.timers.tick(1000);
  t.mock.timers.reset();
  const thread = await starting;
  thread.setState(decided);
  assert.equal(await httpGet(join(dir, "late"), "/version"), versions);
  await thread.close();
});

test("listens on its sockets, and closes them", async () => {
  const [socketPath, metricsSocketPath] = [join(dir, "both"), join(dir, "metrics")];
  const thread = await start({ socketPath, metricsSocketPath });
  thread.setState(unknownState);
  assert.equal(await httpGet(socketPath, "/version"), undecided);
  assert.equal(await httpGet(metricsSocketPath, "/version"), "404 page not found\n");
  assert.equal(await httpGet(metricsSocketPath, "/readyz/non_learner"), "ok\n");
  await thread.close();
  await assert.rejects(httpGet(socketPath, "/version"));
  await assert.rejects(httpGet(metricsSocketPath, "/version"));
  rmSync(socketPath, { force: true });
  const again = await start({ socketPath });
  again.setState(unknownState);
  assert.equal(await httpGet(socketPath, "/version"), undecided);
  await again.close();
});

test("client requests wait until the member serves, but metrics listeners respond immediately", async () => {
  const [socketPath, metricsSocketPath] = [join(dir, "early"), join(dir, "early-metrics")];
  const thread = await start({ socketPath, metricsSocketPath });
  let hasResponded = false;
  const early = httpGet(socketPath, "/version").finally(() => (hasResponded = true));
  // Complete two requests on other connections, to give the first request time to be handled.
  for (let i = 0; i < 2; i++) assert.match(await httpGet(metricsSocketPath, "/health"), /RAFT NO LEADER/);
  assert.equal(await httpGet(metricsSocketPath, "/livez"), "ok\n");
  assert.match(await httpGet(metricsSocketPath, "/health?serializable=true"), /"health":"true"/);
  assert.match(await httpGet(metricsSocketPath, "/readyz"), /^\[-\]linearizable_read failed: no quorum$/m);
  assert.equal(hasResponded, false);
  thread.setState(decided);
  assert.equal(await early, versions);
  await thread.close();
});

test("/health and /readyz fail while storage is stalled, without waiting for a read", async () => {
  const socketPath = join(dir, "stalled-metrics");
  const thread = await start({ socketPath: join(dir, "stalled"), metricsSocketPath: socketPath });
  const reason = "backend commits are not completing";
  const ready = "/readyz?verbose&exclude=linearizable_read&exclude=serializable_read";
  const etcdOutput = "[+]data_corruption ok\n[+]non_learner ok\nok\n";
  thread.setState({ ...unknownState, storageStall: reason });
  const health = "/health?serializable=true";
  assert.equal(await httpGet(socketPath, health), `{"health":"false","reason":"STORAGE STALLED:${reason}"}\n`);
  assert.equal(await httpGet(socketPath, "/readyz"), `[-]storage_progress failed: ${reason}\n\n`);
  assert.equal(await httpGet(socketPath, `${ready}&exclude=storage_progress`), etcdOutput);
  thread.setState(unknownState);
  assert.equal(await httpGet(socketPath, ready), etcdOutput);
  assert.equal(await httpGet(socketPath, "/readyz/storage_progress"), "ok\n");
  await thread.close();
});

test("fails to start, and exits the thread cleanly, if a socket cannot be created", async () => {
  const metricsSocketPath = join(dir, "nowhere", "socket");
  await assert.rejects(start({ metricsSocketPath }), { message: `cannot listen for HTTP on ${metricsSocketPath}` });
});

test("fails to start if the service cannot be constructed", async () => {
  await assert.rejects(start({ served: [] }), /KV.Range is not served/);
});

test("serves probes, but nothing else, while the member is ready and does not accept calls yet", async (t) => {
  const socketPath = join(dir, "ready");
  const thread = await start({ socketPath });
  t.after(() => thread.close());
  const version = httpGet(socketPath, "/version");
  thread.setState(unknownState, false);
  assert.equal(await httpGet(socketPath, "/livez"), "ok\n");
  thread.setState({ ...unknownState, clusterVersion: "3.7.0" });
  assert.match(await version, /"etcdcluster":"3.7.0"/);
});
