/** Runs the commands of docs/revert.md, and compares their output with what the page shows. */
import assert from "node:assert/strict";
import { test } from "../../support/index.js";
import { blocksOf } from "../cluster/operator.js";
import { backedUp, startWithBackup } from "./revert-harness.js";
import { checkTranscripts } from "./transcript.js";

test("the commands of the revert page print what it shows", async (t) => {
  const tools = await startWithBackup(t);
  const { harness, ctl, contents } = tools;
  const check = (heading: string): Promise<void> =>
    checkTranscripts(harness, ["revert.md", heading], {
      adapt: (command) => command.replace("/mnt/backup/etcd", "backup"),
      normalize: (output) => output.replaceAll("/mnt/backup/etcd", "backup").replaceAll(/\d{4}-\S+Z/g, "TIME"),
    });
  const settings = ["color blue", "db postgres://db1", "limit 100"].map((pair) => `/app/settings/${pair}`);
  const expected = `/app/jobs/3=x ${settings.map((pair) => pair.replace(" ", "=")).join(" ")}`;
  assert.equal((await blocksOf("revert.md", "console")).length, 9);

  await ctl(...settings.map((pair) => `put ${pair}`));
  await ctl("put /app/jobs/1 x", "del /app/jobs/1", "put /app/jobs/2 x", "del /app/jobs/2");
  await ctl(...settings.map((pair) => `del ${pair.split(" ")[0]}`), "put /app/jobs/3 x");
  await check("Bring back deleted keys");
  assert.equal(await contents(), expected);

  await ctl("put /app/settings/db postgres://test");
  await check("Undo an overwrite");
  assert.equal(await contents(), expected);

  await ctl("del /app/settings/ --prefix", "compact 16");
  await backedUp(tools);
  await check("Use a backup or a snapshot");
  assert.equal(await contents(), expected);
});
