/**
 * Stores a release's data directory and backup in test/fixtures/, for released-formats.test.ts.
 *
 *   node dist/test/e2e/data-dir/save-fixtures.js COMMIT PATH_OF_ITS_ETCD
 */
import { cpSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gzipSync } from "node:zlib";
import { base64, callAt, Member, optionsWithFixedIds, packageRoot, temporaryDir, until } from "../../support/index.js";
import { laggingDatabase, putKeys, readAndKill, summaryOf } from "./harness.js";

const [commit, etcd] = process.argv.slice(2) as [string, string];
const scratch = await temporaryDir();
const [dataDir, backup] = [join(scratch.path, "data"), join(scratch.path, "backup")];
const backupFiles = (): string[] => readdirSync(backup, { recursive: true, encoding: "utf8" });

async function start(...flags: readonly string[]): Promise<Member> {
  const all = [`--data-dir=${dataDir}`, ...flags];
  const member = Member.launch(await optionsWithFixedIds([etcd], dataDir, all));
  await member.waitForLog("ready to serve client requests");
  return member;
}

mkdirSync(backup);
const first = await start(`--backup-to=${backup}`);
await until(() => backupFiles().some((name) => name.endsWith(".db")), "the backup has a snapshot");
for (let round = 0; round < 3; round++) await putKeys(first, "stored", 10);
await callAt(first.port, "KV/Put", { key: base64("large"), value: base64("etcd".repeat(5000)) });
await callAt(first.port, "Lease/LeaseGrant", { ID: "1", TTL: "3600" });
await callAt(first.port, "KV/Put", { key: base64("leased"), lease: "1" });
await callAt(first.port, "Auth/RoleAdd", { name: "reader" });
await callAt(first.port, "KV/Compact", { revision: "15", physical: true });
const backedUp = await summaryOf(first);
await first.stop();

const second = await start(...laggingDatabase);
await putKeys(second, "logged", 5);
await callAt(second.port, "KV/DeleteRange", { key: base64("stored0") });
const summary = await readAndKill(second);

const fixture = join(packageRoot, "test", "fixtures", `data-dir-${commit}`);
for (const name of readdirSync(dataDir, { recursive: true, encoding: "utf8" })) {
  if (!statSync(join(dataDir, name)).isFile()) continue;
  mkdirSync(dirname(join(fixture, name)), { recursive: true });
  writeFileSync(join(fixture, `${name}.gz`), gzipSync(readFileSync(join(dataDir, name)), { level: 9 }));
}
writeFileSync(join(fixture, "expected.json"), `${JSON.stringify(summary, null, 2)}\n`);
writeFileSync(join(fixture, "backed-up.json"), `${JSON.stringify(backedUp, null, 2)}\n`);
cpSync(backup, join(packageRoot, "test", "fixtures", `backup-${commit}`), { recursive: true });
await scratch.remove();
