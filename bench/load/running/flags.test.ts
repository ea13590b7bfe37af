import assert from "node:assert/strict";
import { test } from "node:test";
import { readOptions } from "../options.js";
import { takeConnectionSettings } from "./flags.js";

test("combines flags and variables, and removes the credentials from the environment", async () => {
  const { connectionFlags } = readOptions(["--endpoints=a:1", "--user=app", "--insecure-skip-tls-verify"])!;
  const environment = { ETCDCTL_PASSWORD: "secret", ETCDCTL_ENDPOINTS: "b:2" };
  const { user, tls } = await takeConnectionSettings(connectionFlags, environment);
  assert.deepEqual([user, tls?.skipVerify], [{ name: "app", password: "secret" }, true]);
  assert.deepEqual(environment, { ETCDCTL_ENDPOINTS: "b:2" });
});

test("rejects unusable flags", async () => {
  assert.throws(() => readOptions(["--password=secret"]), /--password requires --endpoints$/);
  await assert.rejects(takeConnectionSettings({ cert: "a.crt" }, {}), /KeyFile and CertFile must both be present/);
  await assert.rejects(takeConnectionSettings({ cacert: "missing.crt" }, {}), /open missing.crt: no such file/);
  await assert.rejects(takeConnectionSettings({ user: "a:b" }, { ETCDCTL_USER: "a:b" }), /are both set/);
});
