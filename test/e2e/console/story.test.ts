/** An operator recovers a Kubernetes store that has reached its quota, using only the console. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkView, openPage, press, see } from "./browser.js";
import { RunningConsole, startCluster } from "./harness.js";
import { deploymentKey, numbered, objects, putMany, seedKubernetes } from "./kubernetes-store.js";

test("find the prefix that fills the store, read an object, delete and compact, and see the cluster recover", async (t) => {
  const flags = ["--auto-maintenance", "--quota-backend-bytes=8000000", "--unsafe-no-fsync=false"];
  const { client, env } = await startCluster(t, { members: 3, tls: true, flags });
  await seedKubernetes(client);
  const flood = putMany(client, 100_000, (serial) => [
    `/registry/events/ci/runner-${serial}`,
    numbered(objects.event, serial),
  ]);
  await assert.rejects(flood, /database space exceeded/);
  const page = await openPage(t, (await RunningConsole.start(t, env, ["--allow-writes"])).link);

  await see(page, "The cluster is out of space.");
  await see(page, /of the 8 MB quota/);
  await see(page, /\/registry\/events\/ci\/: .* keys/);
  await checkView(page, "overview-full");

  await page.getByRole("link", { name: "Find what fills it" }).click();
  const largest = page.locator(".tile").first();
  await largest.getByText("events/").waitFor();
  await checkView(page, "sizes");
  await largest.click();
  await largest.getByText("ci/", { exact: true }).click();
  await page.getByRole("heading", { name: "ci/" }).waitFor();
  await page.getByRole("treeitem", { name: "runner-00007" }).click();
  await see(page, "v1 Event");
  const yaml = await page.getByLabel("Value", { exact: true }).innerText();
  assert.match(yaml, /involvedObject:\n {2}kind: Pod\n {2}namespace: ci\n {2}name: runner-00007\n/);
  assert.match(yaml, /reason: BackOff/);
  await checkView(page, "value");

  await page.getByLabel("Prefixes").getByRole("link", { name: "ci/" }).click();
  await press(page, "Delete prefix…");
  const count = (await client.count({ prefix: "/registry/events/ci/" })).toLocaleString("en-US");
  await see(page, `This deletes ${count} keys`);
  await checkView(page, "delete-prefix");
  await press(page, `Delete ${count} keys`);
  await see(page, `Deleted ${count} keys at revision`);
  await page.keyboard.press("Escape");
  await see(page, "It becomes free when the history is compacted.");

  await page.getByRole("link", { name: "Overview" }).click();
  await see(page, "NOSPACE");
  await press(page, "Compact history…");
  await press(page, "Compact");
  await page.getByText("The cluster is out of space.").waitFor({ state: "detached" });
  await see(page, /^[1-4]\d% of the 8 MB quota/);
  await checkView(page, "overview-recovered");
  assert.deepEqual(await client.maintenance.alarms(), []);
  assert.equal(await client.count({ prefix: deploymentKey.replace(/shop.*/, "") }), 141);
  await client.put("/registry/health", "ok");
});
