/** Tests logins next to one whose hash takes too long to finish. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { passwordThreadsMax } from "../../src/platform/native/index.js";
import {
  base64,
  callAt,
  hangMs,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  temporaryDir,
} from "../support/index.js";

test(
  "a slow hash blocks no other login, and the gateway cancels a login whose client has closed",
  { timeout: hangMs, skip: passwordThreadsMax() < 2 && "needs two cores" },
  async (t) => {
    const { path, remove } = await temporaryDir();
    const options = await optionsWithFixedIds(ourCommand(), path, [...longTimeoutFlags, "--bcrypt-cost=4"]);
    const member = Member.launch({ ...options, env: { PATH: process.env["PATH"]!, GOMAXPROCS: "2" } });
    t.after(() => member.kill().then(remove));
    await member.ready();
    const { port } = member;
    const [root, slow] = [
      { name: "root", password: "a" },
      { name: "slow", password: "b" },
    ];
    for (const user of [root, slow]) await callAt(port, "Auth/UserAdd", user);
    await callAt(port, "Auth/UserChangePassword", { name: "slow", hashedPassword: base64(`$2a$31$${".".repeat(53)}`) });
    await callAt(port, "Auth/UserGrantRole", { user: "root", role: "root" });
    await callAt(port, "Auth/AuthEnable", {});

    void callAt(port, "Auth/Authenticate", slow).catch(() => {});
    await assert.rejects(callAt(port, "Auth/Authenticate", { ...root, password: "wrong" }), /authentication failed/);
    assert.ok((await callAt(port, "Auth/Authenticate", root))["token"]);

    const body = JSON.stringify(slow);
    const request = `POST /v3/auth/authenticate HTTP/1.1\r\nHost: a\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
    assert.match(await text(connect(port, "127.0.0.1").end(request)), /^HTTP\/1\.1 499 /);
  },
);
