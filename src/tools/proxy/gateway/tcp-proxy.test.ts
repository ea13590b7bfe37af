import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Server, type Socket } from "node:net";
import { after, test } from "node:test";
import { silentLogger, type Logger } from "../../../platform/base/index.js";
import { TcpProxy, type Remote } from "./tcp-proxy.js";

/** No outgoing connection uses this source address, so a port can be released and safely bound again. */
const host = process.platform === "linux" ? "127.0.0.2" : "127.0.0.1";
const servers: Server[] = [];
after(() => servers.forEach((server) => server.close()));

async function listening(server: Server): Promise<Remote> {
  servers.push(server);
  server.listen(0, host);
  await once(server, "listening");
  return { host, port: (server.address() as AddressInfo).port, priority: 0, weight: 0 };
}

/** Returns everything received until the other side closes its half. The socket stays open. */
async function received(socket: Socket): Promise<string> {
  let text = "";
  socket.on("data", (chunk: Buffer) => (text += chunk.toString()));
  await once(socket, "end");
  return text;
}

/** Starts a server that responds with its name and everything it received, once the client has closed its half. */
const echo = (name: string): Promise<Remote> =>
  listening(
    createServer({ allowHalfOpen: true }, (socket) => void received(socket).then((got) => socket.end(name + got))),
  );

async function roundTrip({ host, port }: Remote, request: string): Promise<string> {
  const socket = connect({ host, port, allowHalfOpen: true });
  socket.end(request);
  return received(socket);
}

const startProxy = async (proxy: TcpProxy): Promise<Remote> => {
  const server = createServer({ allowHalfOpen: true });
  proxy.serve(server);
  return listening(server);
};

test("forwards round-robin and delivers every byte after a half-close", async () => {
  const proxy = await startProxy(new TcpProxy([await echo("a"), await echo("b")], 60_000, silentLogger));
  const long = "x".repeat(1_000_000);
  assert.deepEqual(
    [await roundTrip(proxy, "1"), await roundTrip(proxy, long), await roundTrip(proxy, "3")],
    ["a1", `b${long}`, "a3"],
  );
});

test("skips an unreachable endpoint until it accepts connections again", async () => {
  const lines: string[] = [];
  let wake = (): void => {};
  const note = (message: string): void => {
    lines.push(message);
    wake();
  };
  const logger: Logger = { ...silentLogger, info: note, warn: note };
  const gone = createServer({ allowHalfOpen: true }, (socket) => {
    // The proxy's probe only connects and disconnects, which may cause a reset.
    socket.on("error", () => {}).end("back");
  });
  const remote = await listening(gone);
  gone.close();
  await once(gone, "close");
  const proxy = await startProxy(new TcpProxy([remote, await echo("b")], 20, logger));
  assert.deepEqual([await roundTrip(proxy, "1"), await roundTrip(proxy, "2")], ["b1", "b2"]);
  assert.equal(lines.filter((line) => line === "deactivated endpoint").length, 1);
  const activated = new Promise<void>((resolve) => (wake = () => lines.at(-1) === "activated" && resolve()));
  gone.listen(remote.port, remote.host);
  await activated;
  assert.deepEqual([await roundTrip(proxy, "1"), await roundTrip(proxy, "1")].toSorted(), ["b1", "back"]);
});

test("closes the client's connection when no endpoint is reachable", async () => {
  const none = createServer();
  const remote = await listening(none);
  none.close();
  const proxy = await startProxy(new TcpProxy([remote], 60_000, silentLogger));
  assert.equal(await roundTrip(proxy, "").catch(() => "reset"), "");
});

test("shares connections by weight among the endpoints of the best priority", () => {
  const remotes = [
    { host, port: 1, priority: 20, weight: 9 },
    { host, port: 2, priority: 10, weight: 3 },
    { host, port: 3, priority: 10, weight: 1 },
    { host, port: 4, priority: 10, weight: 0 },
  ];
  const proxy = new TcpProxy(remotes, 60_000, silentLogger);
  const picks = Array.from({ length: 4010 }, () => proxy.pick());
  assert.deepEqual(
    remotes.map((remote) => picks.filter((picked) => picked === remote).length),
    [0, 3000, 1000, 10],
  );
});

test("falls back to the next priority when no endpoint of the best one is reachable", async () => {
  const remotes = [
    { ...(await echo("c")), priority: 30 },
    { ...(await echo("b")), priority: 20 },
  ];
  const gone = createServer();
  remotes.push({ ...(await listening(gone)), priority: 10, weight: 5 });
  const proxy = await startProxy(new TcpProxy(remotes, 60_000, silentLogger));
  gone.close();
  assert.deepEqual([await roundTrip(proxy, "1"), await roundTrip(proxy, "2")], ["b1", "b2"]);
});
