import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { on, once } from "node:events";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { WebSocket, WebSocketServer } from "ws";
import { NodeWebSocket } from "./node-web-socket.js";
import type { UwsWebSocketBehavior } from "./uws.js";
import type { SocketData } from "./web-socket.js";

test("reports progress within a large message, and delivers it whole and in order", async (t) => {
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0 });
  await once(server, "listening");
  const client = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`);
  t.after(() => {
    client.terminate();
    server.close();
  });
  const received = on(client, "message") as AsyncIterator<[Buffer], [Buffer]>;
  const [accepted] = (await once(server, "connection")) as [WebSocket];
  const amounts = new Set<number>();
  const drain = (): void => void amounts.add(socket.getBufferedAmount());
  const behavior = { open: () => {}, close: () => {}, drain } as unknown as UwsWebSocketBehavior<SocketData>;
  const socket = new NodeWebSocket(accepted, {} as SocketData, behavior);
  const messages = [randomBytes(32 << 20), randomBytes(10), randomBytes(256 << 10)];
  for (const message of messages) socket.send(message, true);
  for (const message of messages) assert.ok(message.equals((await received.next()).value[0]));
  assert.ok([...amounts].some((bytes) => bytes > 1 << 20 && bytes < 24 << 20));
});
