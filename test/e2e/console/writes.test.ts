/** In a browser, the console loses none of the user's data, and says what has happened to a write. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Route } from "playwright-core";
import { etcdBinaries, isLongRun, ourBinaries, until } from "../../support/index.js";
import { checkView, openPage, overrule, press, see, show } from "./browser.js";
import { RunningConsole, startCluster } from "./harness.js";
import { putMany } from "./kubernetes-store.js";

async function checkWrites(t: TestContext, etcd: string): Promise<void> {
  const cluster = await startCluster(t, { program: etcd });
  const { client } = cluster;
  const running = await RunningConsole.start(t, cluster.env, ["--allow-writes", "--command-timeout=3s"]);
  const page = await openPage(t, running.link);
  await see(page, "Leader");
  const dialog = page.getByRole("dialog");
  const stored = async (key: string): Promise<string | undefined> => (await client.get(key))?.value;
  const closed = (): Promise<void> => dialog.waitFor({ state: "detached" });
  const edit = async (key: string, draft: string): Promise<void> => {
    await show(page, `keys?key=${key}`);
    await page.getByRole("heading", { name: key }).waitFor();
    await press(page, "Edit");
    await dialog.locator("textarea").fill(draft);
  };
  /** Handles the next call with this name. */
  const intercept = (name: string, handle: (route: Route) => Promise<void>) =>
    page.route(`**/api/${name}`, handle, { times: 1 });
  const loseResponse = (name: string) => intercept(name, (route) => route.fetch().then(() => route.abort()));

  await t.test("Enter confirms neither an overwrite nor a revert", async () => {
    const first = await client.put("enter/key", "old");
    await show(page, "keys?prefix=enter/");
    await press(page, "New key");
    await dialog.locator("textarea").fill("new");
    await dialog.getByLabel("Key").fill("enter/key");
    await page.keyboard.press("Enter");
    await see(page, "The key already exists");
    await dialog.getByLabel("Key").press("Enter");
    // This button would be disabled during a second write, and gone after it.
    await overrule(page, "Overwrite");
    await see(page, `Overwrote the key at revision ${first + 1}.`);

    await show(page, "keys?prefix=enter/");
    await press(page, "Revert prefix…");
    await dialog.getByLabel("Only create missing keys").uncheck();
    await dialog.getByLabel("Revision").fill(String(first));
    await page.keyboard.press("Enter");
    await see(page, "Untouched");
    await dialog.getByLabel("Revision").press("Enter");
    await press(page, "Cancel");
    await closed();
    assert.equal(await stored("enter/key"), "new");
  });

  await t.test("a double click on Create does not confirm an overwrite", async () => {
    await client.put("click/key", "old");
    await show(page, "keys?prefix=click/");
    await press(page, "New key");
    await dialog.getByLabel("Key").fill("click/key");
    await press(page, "Create");
    // In the worst case, the conflict arrives between the clicks, and the second one hits the new button.
    await dialog.locator(".added").getByText("old").waitFor();
    await dialog.getByRole("button", { name: "Overwrite" }).hover();
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
    await press(page, "Cancel");
    await closed();
    assert.equal(await stored("click/key"), "old");
  });

  await t.test("Edit says that the value is newer than the page, and a conflict that the lease is gone", async () => {
    const lease = await client.leases.grant(600);
    await client.put("leased", "first", { lease: lease.id });
    await show(page, "keys?key=leased");
    await see(page, "first");
    await client.put("leased", "second", { lease: lease.id });
    await edit("leased", "mine");
    await see(page, "The value has changed since the page showed it.");
    await dialog.locator(".added").getByText("second").waitFor();
    await client.delete("leased");
    await press(page, "Save");
    await overrule(page, "Save anyway");
    await closed();
    assert.equal((await client.get("leased"))?.lease, lease.id);

    await page.getByLabel("Value", { exact: true }).getByText("mine").waitFor();
    await edit("leased", "again");
    await client.leases.revoke(lease.id);
    await press(page, "Save");
    await see(page, "If you save, the key never expires.");
    await checkView(page, "lost-lease");
    await overrule(page, "Save anyway");
    await see(page, /Created the key at revision \d+, without a lease/);
  });

  await t.test("a draft survives Back, and a reload asks first", async () => {
    await client.put("draft", "saved");
    await edit("draft", "unsaved");
    await page.evaluate("history.back()");
    await see(page, "Your changes are not saved.");
    assert.match(page.url(), /key=draft$/);
    const asked = page.waitForEvent("dialog").then(async (prompt) => (await prompt.dismiss(), prompt.type()));
    await page.evaluate("setTimeout(() => location.reload())");
    assert.equal(await asked, "beforeunload");
    assert.equal(await dialog.locator("textarea").inputValue(), "unsaved");
    await press(page, "Cancel");
  });

  await t.test("a deleted prefix comes back with the revision that the page shows", async () => {
    for (const isLost of [false, true]) {
      const last = await client.put("gone/key", "value");
      await show(page, "keys?prefix=gone/");
      await press(page, "Delete prefix…");
      if (isLost) await loseResponse("deletePrefix");
      await press(page, "Delete 1 key");
      await see(page, isLost ? "but the keys are deleted" : `Deleted 1 key at revision ${last + 1}.`);
      const [, revision] = /with revision (\d+)/.exec(await dialog.innerText())!;
      await press(page, "Close");
      await press(page, "Revert prefix…");
      await dialog.getByLabel("Revision").fill(revision!);
      await press(page, "Preview");
      await dialog.getByRole("button", { name: "Revert 1 key" }).waitFor();
      if (isLost) {
        // The newest route comes first, so this one fails the previews that follow the revert.
        await page.route("**/api/revertPrefix", (route) => route.abort());
        await loseResponse("revertPrefix");
      }
      await press(page, "Revert 1 key");
      if (isLost) {
        await see(page, "The console does not respond.");
        assert.doesNotMatch(await dialog.innerText(), /The preview shows/);
        await page.unroute("**/api/revertPrefix");
        await see(page, "The preview shows what remains to be done.");
      }
      await see(page, isLost ? "Revert 0 keys" : "Reverted 1 key.");
      await press(page, "Close");
      assert.equal(await stored("gone/key"), "value");
    }
  });

  await t.test("search results are refreshed", async () => {
    await page.getByLabel("Search keys").fill("gone/");
    await see(page, "1 key found.");
    await client.put("gone/other", "");
    await press(page, "Refresh");
    await see(page, "2 keys found.");
    await page.getByLabel("Search keys").fill("");
  });

  await t.test("a new key keeps the line break of its prefix, and a comparison shows whitespace", async () => {
    await show(page, "keys?prefix=two%0Alines/");
    await press(page, "New key");
    await dialog.getByLabel("Key").press("End");
    await page.keyboard.type("key");
    await press(page, "Create");
    await closed();
    assert.equal(await stored("two\nlines/key"), "");

    const cases = [
      ["a b\n", "a\tb  \r\n", "+ a→ b··␍"],
      ["a b\n", "a b", "no line break at the end"],
      ['{"a":1}', '{"a": 1}', '+ {"a": 1}'],
    ] as const;
    for (const [i, [before, after, shown]] of cases.entries()) {
      for (const value of [before, after]) await client.put(`space${i}`, value);
      await show(page, `keys?key=space${i}&tab=history`);
      await page.getByLabel("Difference").getByText(shown).waitFor();
    }
  });

  await t.test("after a lost response, the page says that it does not know, and then finds out", async () => {
    const revision = await client.put("lost", "first");
    await edit("lost", "second");
    await intercept("put", (route) => route.abort());
    await press(page, "Save");
    await see(page, "The write has not been applied so far.");
    await page.route("**/api/outcome", (route) => route.abort());
    await loseResponse("put");
    await press(page, "Save");
    await until(async () => (await stored("lost")) === "second", "the write is applied");
    await see(page, "The write may or may not have been applied.");
    await client.put("lost", "third");
    await page.unroute("**/api/outcome");
    await see(page, `Saved the key at revision ${revision + 1}.`);

    const request = { key: "lost", expected: revision, encoding: "text", content: "other" } as const;
    assert.equal((await running.call("outcome", request)).state, "superseded");
    await client.delete("lost");
    assert.equal((await running.call("outcome", request)).state, "unknown");
    assert.equal((await running.call("outcome", { key: "lost", expected: revision })).state, "applied");
  });

  await t.test("the page finds out whether a compaction without a response was applied", async () => {
    const revision = await client.put("compacted", "");
    await show(page, "overview");
    await press(page, "Compact history…");
    await intercept("compact", (route) => route.abort());
    await press(page, "Compact");
    await see(page, "The history has not been compacted so far.");
    await page.route("**/api/compactOutcome", (route) => route.abort());
    const sent = page.waitForEvent("requestfailed", (request) => request.url().endsWith("/compact"));
    await loseResponse("compact");
    await press(page, "Compact");
    await sent;
    await see(page, "The write may or may not have been applied.");
    await page.unroute("**/api/compactOutcome");
    await see(page, `Compacted the history before revision ${revision}.`);
    await closed();
  });

  await t.test("Cancel during a save waits for its outcome", async () => {
    await client.put("slow", "first");
    await edit("slow", "second");
    let route: Route | undefined;
    await intercept("put", async (held) => void (route = held));
    await press(page, "Save");
    await until(() => route !== undefined, "the write is sent");
    await press(page, "Cancel");
    await see(page, "The write has been sent, and cannot be canceled.");
    await client.put("slow", "theirs");
    await route!.continue();
    await see(page, "Conflict: nothing was changed.");
    await press(page, "Cancel");
  });

  await t.test("live changes show their gaps, and an outage", async () => {
    await show(page, "keys?prefix=live/&tab=changes");
    await see(page, "No changes yet");
    await client.put("live/early", "");
    await see(page, "1 change");
    await putMany(client, 60, (serial) => [`live/${serial}`, Buffer.of()]);
    await see(page, "10 changes arrived too fast to be listed.");
    await page.getByLabel("Changes", { exact: true }).getByText("early").waitFor();
    await cluster.kill();
    await see(page, "Interrupted");
    await checkView(page, "interrupted");
    await cluster.restart();
    await client.put("live/late", "");
    for (const text of ["Watching", "62 changes"]) await see(page, text);
  });
}

test("the console loses no data (with etcd-ts)", (t) => checkWrites(t, ourBinaries.etcd));
if (isLongRun())
  test("the console loses no data (with etcd)", async (t) => {
    const cache = await etcdBinaries();
    if (cache.kind !== "ready") return t.skip(cache.reason);
    await checkWrites(t, cache.binaries.etcd);
  });
