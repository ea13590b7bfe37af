import { once } from "node:events";
import { mkdirSync, renameSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { EdgeSocket } from "./edge-socket.js";

test("is reachable although its directory was renamed while the HTTP thread started", async (t) => {
  const directory = join(temporaryDirOf(t), "member");
  mkdirSync(directory);
  const socket = new EdgeSocket(join(directory, "http.sock"));
  const server = createServer((connection) => connection.end()).listen(socket.prepareListen());
  t.after(() => void server.close(() => socket.close()));
  renameSync(directory, `${directory}.lost`);
  socket.ready();
  await once(connect(socket.path).resume(), "end");
});
