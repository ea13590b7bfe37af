import assert from "node:assert/strict";
import { EventEmitter, on, once } from "node:events";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { WebSocket, WebSocketServer } from "ws";
import { NodeWebSocket } from "./node-web-socket.js";
import type { UwsWebSocketBehavior } from "./uws.js";
import type { SocketData } from "./web-socket.js";

test("delivers a message that was sent in fragments, and reports when it has been written", async (t) => {
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0 });
  await once(server, "listening");
  const client = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`);
  t.after(() => {
    client.terminate();
    server.close();
  });
  const received = on(client, "message") as AsyncIterator<[Buffer], [Buffer]>;
  const [accepted] = (await once(server, "connection")) as [WebSocket];
  const drained = new EventEmitter();
  const drain = (): void => void (socket.getBufferedAmount() === 0 && drained.emit("empty"));
  const behavior = { open: () => {}, close: () => {}, drain } as unknown as UwsWebSocketBehavior<SocketData>;
  const socket = new NodeWebSocket(accepted, {} as SocketData, behavior);
  const empty = once(drained, "empty");
  socket.sendFirstFragment(Buffer.from("one, "), false);
  socket.sendFragment(Buffer.from("two, "));
  socket.sendLastFragment(Buffer.from("three"));
  socket.send("four", false);
  for (const text of ["one, two, three", "four"])
    assert.deepEqual((await received.next()).value, [Buffer.from(text), false]);
  await empty;
});
