/** The console in a browser, on a store that a real kube-apiserver has written and keeps using. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KubeApiserver, temporaryDirOf } from "../../support/index.js";
import { openPage, press, see, show } from "./browser.js";
import { RunningConsole, startCluster } from "./harness.js";

test("the console shows, follows and restores the objects of a running API server", async (t) => {
  const { env } = await startCluster(t);
  const apiserver = await KubeApiserver.start(temporaryDirOf(t), env["ETCDCTL_ENDPOINTS"]!.split(","));
  t.after(() => apiserver.stop());
  const configMaps = "namespaces/shop/configmaps";
  await apiserver.call("POST", "namespaces", { metadata: { name: "shop" } });
  await apiserver.call("POST", configMaps, { metadata: { name: "large" }, data: { text: "x".repeat(500_000) } });
  await apiserver.call("POST", "namespaces/shop/secrets", { metadata: { name: "db" }, stringData: { pw: "hunter2" } });
  const running = await RunningConsole.start(t, env, ["--allow-writes"]);
  const page = await openPage(t, running.link);
  await see(page, "Leader");

  await show(page, "keys");
  await page.getByLabel("Largest keys").getByRole("link").first().getByText("configmaps/shop/large").waitFor();
  await show(page, "keys?key=/registry/secrets/shop/db");
  await see(page, "pw: ••••••••");
  await show(page, "keys?prefix=/registry/configmaps/shop/&tab=changes");
  await see(page, "No changes yet");
  await apiserver.call("POST", configMaps, { metadata: { name: "small" } });
  await page.getByLabel("Changes", { exact: true }).getByRole("link", { name: "small" }).waitFor();

  await press(page, "Delete prefix…");
  await press(page, "Delete 2 keys");
  await see(page, "To undo this");
  assert.equal(await apiserver.call("GET", `${configMaps}/small`), null);
  const [, revision] = /with revision (\d+)/.exec(await page.getByRole("dialog").innerText())!;
  await press(page, "Close");
  await press(page, "Revert prefix…");
  await page.getByLabel("Revision").fill(revision!);
  await press(page, "Preview");
  await press(page, "Revert 2 keys");
  await see(page, "Reverted 2 keys.");
  assert.notEqual(await apiserver.call("GET", `${configMaps}/small`), null);

  await apiserver.call("DELETE", "namespaces/shop");
  const { findings } = await running.call("overview", { thorough: true });
  assert.deepEqual(findings.find(({ id }) => id === "recent-deletion")?.evidence, ["namespaces: shop"]);
});
