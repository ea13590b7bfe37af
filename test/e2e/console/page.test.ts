/** The views of the console in a browser: their content, keyboard use, states and accessibility. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { bytes } from "../../../src/client/library/index.js";
import { base64, callAt, Cluster, etcdBinaries, ourCommand, until, isLongRun } from "../../support/index.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";
import { hexId, ReplaceCommand, spareMember } from "../cluster/replace-command.js";
import { checkView, openPage, overrule, press, see, show } from "./browser.js";
import { RunningConsole, startCluster } from "./harness.js";
import { deploymentKey, objects, putMany, secretKey, seedKubernetes } from "./kubernetes-store.js";

test("a read-only tour of a Kubernetes store", async (t) => {
  const { client, env } = await startCluster(t, { auth: true });
  await seedKubernetes(client);
  await client.auth.addRole("monitoring");
  await client.auth.grantPermission("monitoring", { access: "read", prefix: "/registry/pods/" });
  await client.auth.addUser("prometheus", null);
  await client.auth.grantRole("prometheus", "monitoring");
  await client.tenants.set({ type: "quota", prefix: "/registry/events/", keys: 700, bytes: 1_000_000 });
  const running = await RunningConsole.start(t, env);
  const page = await openPage(t, running.link);
  await see(page, "Leader");
  assert.doesNotMatch(page.url(), /token/);
  assert.deepEqual(await page.context().cookies(), []);

  await t.test("the keyboard reaches a key through the tree, and through search", async () => {
    for (const key of "gk") await page.keyboard.press(key);
    await page.getByRole("treeitem", { name: "cert-manager.io/" }).waitFor();
    await page.keyboard.press("/");
    await page.keyboard.press("ArrowDown");
    await page.keyboard.press("ArrowDown");
    for (const name of ["certificates/", "shop/", /^shop \d/]) {
      await page.keyboard.press("ArrowRight");
      await page.getByRole("treeitem", { name }).waitFor();
      await page.keyboard.press("ArrowDown");
    }
    await page.keyboard.press("Enter");
    await see(page, "cert-manager.io/v1 Certificate");
    assert.equal(await page.getByRole("button", { name: /Edit|Delete/ }).count(), 0);
    await page.keyboard.press("/");
    await page.keyboard.type("secrets/shop/data");
    await see(page, "1 key found.");
    for (const key of ["ArrowDown", "ArrowDown", "Enter"]) await page.keyboard.press(key);
  });

  await t.test("a secret is masked until it is revealed, and again for a shared link", async () => {
    await see(page, "password: ••••••••");
    await checkView(page, "secret");
    await press(page, "Reveal secret");
    await see(page, "hunter2-second");
    assert.equal(new URL(page.url()).hash, `#/keys?key=${secretKey}`);
    await page.reload();
    await see(page, "password: ••••••••");
  });

  await t.test("history shows the difference, and a download has the stored bytes", async () => {
    await show(page, `keys?key=${deploymentKey}&tab=history`);
    await page.locator(".added").getByText("replicas: 5").first().waitFor();
    await page.getByRole("treeitem", { name: /^checkout /, selected: true }).waitFor();
    await checkView(page, "history");
    await show(page, `keys?key=${deploymentKey}&view=hex`);
    await see(page, "6b 38 73 00");
    const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Download")]);
    assert.deepEqual(await readFile(await download.path()), objects.deployments[1]);
  });

  await t.test("live changes appear, and markup in keys and values stays text", async () => {
    await show(page, "keys?tab=changes");
    await see(page, "No changes yet");
    const markup = '<img src=x onerror="alert(1)">';
    await client.prefix("", bytes).put("/registry/pods/shop/checkout-00000", objects.pod);
    await client.delete("/registry/pods/shop/checkout-00001");
    await client.put(`${markup}&%\udcff\u202e`, markup);
    await see(page, "3 changes");
    await checkView(page, "changes");
    await page.getByRole("link", { name: `${markup}&%\\xff\\u{202e}` }).click();
    await page.reload();
    await page.getByLabel("Difference").getByText(markup).waitFor();
    assert.equal(await page.locator("main img").count(), 0);
  });

  await t.test("leases, users, roles and quotas are listed", async () => {
    await show(page, "leases");
    await see(page, "2 leases");
    await checkView(page, "leases");
    await page
      .getByRole("link", { name: /^[\da-f]{16}$/ })
      .first()
      .click();
    await page.getByLabel("Attached keys").getByText("/registry/masterleases/").waitFor();
    await show(page, "access");
    for (const text of ["prometheus", "/registry/pods/*", "600 of 700"]) await see(page, text);
    await checkView(page, "access");
  });

  await t.test("the theme can be switched, and a browser without the token must sign in", async () => {
    await page.keyboard.press("t");
    await page.reload();
    await see(page, "prometheus");
    assert.equal(await page.evaluate("getComputedStyle(document.body).backgroundColor"), "rgb(14, 17, 23)");
    const other = await openPage(t, page.url());
    await other.getByLabel("Link or token").fill(running.link);
    await checkView(other, "sign-in");
    await press(other, "Continue");
    await see(other, "prometheus");
  });
});

test("create, edit, delete and revert show conflicts, on a real etcd", async (t) => {
  const cache = await etcdBinaries();
  if (cache.kind !== "ready") return t.skip(cache.reason);
  const { client, env } = await startCluster(t, { program: cache.binaries.etcd });
  const page = await openPage(t, (await RunningConsole.start(t, env, ["--allow-writes"])).link);
  const stored = async (): Promise<string | undefined> => (await client.get("app/config"))?.value;
  const dialog = page.getByRole("dialog");
  const confirm = async (name: string): Promise<void> => {
    await dialog.getByRole("button", { name, exact: true }).click();
    await dialog.waitFor({ state: "detached" });
  };
  await show(page, "keys");
  await see(page, "The store is empty");
  await press(page, "New key");
  await dialog.getByLabel("Key").fill("app/config");
  await dialog.locator("textarea").fill("replicas: 1\n");
  await confirm("Create");

  await press(page, "Edit");
  await dialog.locator("textarea").fill("replicas: 2\n");
  await client.put("app/config", "replicas: 9\n");
  await press(page, "Save");
  await dialog.locator(".added").getByText("replicas: 9").waitFor();
  await checkView(page, "conflict");
  assert.equal(await stored(), "replicas: 9\n");
  await confirm("Save anyway");
  assert.equal(await stored(), "replicas: 2\n");

  await page.getByLabel("Value", { exact: true }).getByText("replicas: 2").waitFor();
  await press(page, "Delete…");
  await confirm("Delete");
  assert.equal(await stored(), undefined);
  await page.getByRole("link", { name: /^Version 1/ }).click();
  await page.getByRole("heading", { name: "Version 1", exact: true }).waitFor();
  await press(page, "Revert to this…");
  await confirm("Revert");
  assert.equal(await stored(), "replicas: 1\n");

  await show(page, "keys?prefix=app/");
  await press(page, "Delete prefix…");
  await see(page, "This deletes 1 key");
  const beforeDelete = await client.put("app/late", "");
  await press(page, "Delete 1 key");
  await see(page, "Conflict: nothing was deleted.");
  await press(page, "Delete 2 keys");
  await see(page, "To undo this");
  await page.keyboard.press("Escape");
  assert.equal(await client.count(), 0);

  await press(page, "Revert prefix…");
  await dialog.getByLabel("Revision").fill(String(beforeDelete));
  await press(page, "Preview");
  await see(page, "Untouched");
  await checkView(page, "revert-prefix");
  assert.equal(await client.count(), 0);
  await client.put("app/late", "newer");
  await press(page, "Revert 2 keys");
  await see(page, "app/late was changed by another client");
  assert.deepEqual([await stored(), (await client.get("app/late"))?.value], ["replicas: 1\n", "newer"]);

  await page.keyboard.press("Escape");
  await press(page, "Revert prefix…");
  await dialog.getByLabel("Revision").fill("1");
  await dialog.getByLabel("Only create missing keys").uncheck();
  await press(page, "Preview");
  await see(page, "This revert deletes 2 keys");
  assert.equal(await dialog.getByRole("button", { name: "Revert 2 keys" }).isDisabled(), true);
  await dialog.getByLabel("Revert anyway").check();
  await press(page, "Revert 2 keys");
  await see(page, "To undo this");
  assert.equal(await client.count(), 0);
});

test("old keys, large values, managedFields, CBOR secrets and the heaviest clients", async (t) => {
  const { client, env } = await startCluster(t);
  const values = client.prefix("", bytes);
  const running = await RunningConsole.start(t, env, ["--allow-writes"]);
  const page = await openPage(t, running.link);
  const dialog = page.getByRole("dialog");
  await see(page, "Leader");

  await t.test("a conflict shows the other client's change across compactions", async () => {
    const compact = async (): Promise<void> => {
      await client.put("other", "");
      await running.call("compact", await running.call("revision", {}));
    };
    await client.put("setting", "first");
    await compact();
    await show(page, "keys?key=setting");
    await press(page, "Edit");
    await dialog.locator("textarea").fill("mine");
    await client.put("setting", "theirs");
    await press(page, "Save");
    await dialog.locator(".removed").getByText("first").waitFor();
    await client.put("setting", "newest");
    await compact();
    await overrule(page, "Save anyway");
    await dialog.locator(".added").getByText("newest").waitFor();
    await overrule(page, "Save anyway");
    await dialog.waitFor({ state: "detached" });
  });

  await t.test("a binary value of 1 MB is edited in parts", async () => {
    const value = Buffer.alloc(1 << 20, 1);
    await values.put("large", value);
    await show(page, "keys?key=large");
    await see(page, "Part 1 of a large value");
    await press(page, "Edit");
    await dialog.getByRole("combobox").selectOption("2 of 64");
    assert.equal((await dialog.locator("textarea").inputValue()).length, 49_152);
    await dialog.locator("textarea").fill("ff");
    await dialog.getByRole("combobox").selectOption("64 of 64");
    await press(page, "Save");
    await dialog.waitFor({ state: "detached" });
    const expected = Buffer.concat([value.subarray(0, 16_384), Buffer.of(255), value.subarray(32_768)]);
    assert.ok(expected.equals((await values.get("large"))!.value));
  });

  await t.test("managedFields is folded, and a Secret in CBOR is masked", async () => {
    await client.put("object", JSON.stringify({ metadata: { managedFields: [{ manager: "kubelet" }] } }));
    await show(page, "keys?key=object");
    await see(page, "(folded)");
    await press(page, "Show managedFields");
    await see(page, "kubelet");
    for (const secret of ["DkindFSecretDdataFhunter", "dkindfSecretddatafhunter"]) {
      await values.put("cbor", Buffer.from(`\xd9\xd9\xf7\xa1Dspec\xa2${secret}`, "latin1"));
      const { isSecret, content } = (await running.call("value", { key: "cbor", view: "text" }))!;
      assert.deepEqual([isSecret, content], [true, ""]);
    }
  });

  await t.test("a client's name stays text", async () => {
    const markup = "<img src=x>";
    const port = Number(env["ETCDCTL_ENDPOINTS"]!.split(":").at(-1));
    await callAt(
      port,
      "KV/Put",
      { key: base64("/jobs/a/1"), value: base64("v".repeat(900_000)) },
      { "user-agent": markup },
    );
    await show(page, "clients");
    await page.getByLabel("Client: written/s").getByText(markup).waitFor();
    await page.getByLabel("Prefix: written/s").getByText("/jobs/a/").waitFor();
    await page.getByLabel("Key: written/s").getByText("/jobs/a/1").waitFor();
    assert.equal(await page.locator("main img").count(), 0);
    await checkView(page, "clients");
  });
});

test("a key's page is clear about revisions, drafts and failed writes", async (t) => {
  const cluster = await startCluster(t);
  const { client } = cluster;
  await client.put("config", "first");
  const { modRevision } = (await client.get("config"))!;
  await client.put("other", "");
  await client.put("config", "second");
  await client.put("app::secrets::pw", "HUNTER");
  const running = await RunningConsole.start(t, cluster.env, [
    "--allow-writes",
    "--separator=::",
    "--command-timeout=3s",
  ]);
  const page = await openPage(t, running.link);
  await see(page, "Leader");
  await show(page, "keys?key=app::secrets::pw");
  await see(page, "This value is masked");
  await show(page, "keys?key=config&revision=abc");
  await see(page, 'must be a positive integer, not "abc"');

  await show(page, `keys?key=config&tab=history&change=${modRevision}`);
  await press(page, "Revert to this…");
  await see(page, `This writes the value of revision ${modRevision} as`);
  await press(page, "Cancel");

  await show(page, "keys?key=config");
  for (const text of ["second", "Value as of", "Counts as of"]) await see(page, text);
  await client.put("config", "third");
  await press(page, "Refresh value");
  await see(page, "third");
  await checkView(page, "snapshot");

  await press(page, "Edit");
  await page.locator("textarea").fill("draft");
  for (let i = 0; i < 3; i++) await page.keyboard.press("Escape");
  await see(page, "Your changes are not saved.");
  assert.equal(await page.locator("textarea").inputValue(), "draft");
  await cluster.pause();
  // Unlike a save, a delete reads nothing first, so it is sent.
  await assert.rejects(running.call("delete", { key: "other", expected: 1 }), /outcome-unknown/);
  await press(page, "Save");
  await see(page, "The write was not sent");
  await running.stop();
  await press(page, "Save");
  await see(page, "The write may or may not have been applied.");
});

test("a drained member, a lost quorum, an unreachable cluster and a stopped console are each explained", async (t) => {
  const cluster = await startCluster(t, { members: 3, seed: { greeting: "hello" } });
  const flags = ["--command-timeout=2s"];
  const running = await RunningConsole.start(t, cluster.env, flags);
  const page = await openPage(t, running.link);
  await see(page, "3 of 3");
  const { id, name, endpoint } = (await running.call("overview", {})).members[1]!;
  const change = (verb: string): Promise<void> =>
    until(async () => (await runOwnEtcdctl([`--endpoints=${endpoint}`, "member", verb, id!])).code === 0, verb);
  await change("drain");
  const badge = page.getByRole("row", { name }).getByText("Withdrawn: drained");
  await badge.waitFor();
  for (const text of ["A member has withdrawn", `${name}: drained`, `member undrain ${id}`]) await see(page, text);
  await change("undrain");
  await badge.waitFor({ state: "detached" });

  for (const member of cluster.members.slice(1)) await cluster.kill(member);
  await see(page, "The cluster has lost its quorum.");
  await see(page, "1 of 3");
  await checkView(page, "no-quorum");
  await show(page, "keys?key=greeting");
  await page.getByLabel("Value", { exact: true }).getByText("hello").waitFor();

  await cluster.kill();
  await running.stop();
  await see(page, "Check that etcdctl console is still running.");
  const second = await openPage(t, (await RunningConsole.start(t, cluster.env, flags)).link);
  await show(second, "keys?key=greeting");
  await see(second, "No member responds.");
  await second.getByRole("button", { name: "Try again" }).waitFor();
  await checkView(second, "unreachable");
  await cluster.restart();
  await second.getByLabel("Value", { exact: true }).getByText("hello").waitFor();
});

const keyCount = isLongRun() ? 1_000_000 : 5000;

test(`a prefix with ${keyCount} direct children keeps the page small`, async (t) => {
  const { client, env } = await startCluster(t);
  await putMany(client, keyCount, (serial) => [`flat/${serial}`, Buffer.from(serial)]);
  const largest = "4000".padStart(Math.max(5, String(keyCount - 1).length), "0");
  for (const size of [3000, 2000]) await client.put(`flat/${largest}`, "v".repeat(size));
  const page = await openPage(t, (await RunningConsole.start(t, env)).link);
  await see(page, "Leader");
  await page.evaluate(`window.longestTask = 0; new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) longestTask = Math.max(longestTask, duration);
  }).observe({ type: "longtask" })`);
  const timed = async (what: string, steps: () => Promise<unknown>): Promise<void> => {
    const start = performance.now();
    await steps();
    t.diagnostic(`${what}: ${Math.round(performance.now() - start)} ms`);
  };
  const row = (i: number) => page.getByRole("treeitem", { name: new RegExp(`^0*${i} `) });
  await timed("first rows", () => show(page, "keys?prefix=flat/").then(() => row(0).waitFor()));
  await timed("sizes", () => page.locator(".facts").getByText(keyCount.toLocaleString("en-US")).waitFor());
  const firstRow = page.getByLabel("Largest children").locator("tbody tr").first();
  assert.match(await firstRow.innerText(), new RegExp(`^\\s*${largest}\\s+1\\s+2\\.01 kB\\s+3\\.0\\d kB\\s`));
  await see(page, /^The database has .+B in use/);
  await timed("five more pages", async () => {
    for (let loaded = 200; loaded <= 1000; loaded += 200) {
      await page.getByRole("tree").press("End");
      await row(loaded).waitFor();
    }
  });
  assert.ok((await page.getByRole("treeitem").count()) < 100);
  const last = `flat/${String(keyCount - 1).padStart(5, "0")}`;
  await timed("search for the last key", async () => {
    await page.getByLabel("Search keys").fill(last);
    await page.getByRole("link", { name: last, exact: true }).waitFor();
  });
  t.diagnostic(`longest task in the page: ${await page.evaluate("longestTask")} ms`);
});

test("the table of members shows the server and a replacement", async (t) => {
  const cluster = await Cluster.start([ourCommand()]);
  t.after(() => cluster.stop());
  const old = cluster.members[0]!;
  const running = await RunningConsole.start(t, { ETCDCTL_ENDPOINTS: `127.0.0.1:${old.clientPort}` });
  const page = await openPage(t, running.link);
  await page.getByRole("cell", { name: /^etcd-ts \d/ }).waitFor();
  const { id } = await new ReplaceCommand(cluster, await hexId(old), await spareMember(cluster)).settings();
  for (const name of [`Being replaced by ${id}`, `Replacing ${old.name}`])
    await page.getByRole("cell", { name }).waitFor();
  await checkView(page, "replacement");
});
