/**
 * Tests encrypted backups through the command-line flags, and interoperability with the age tool and a real S3 server.
 */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { after, type TestContext } from "node:test";
import { generateIdentity } from "age-encryption";
import { Bucket, hermeticAws } from "../../src/backup/bucket.test-support.js";
import {
  base64,
  callAt,
  condaPackage,
  extendedTest,
  freePorts,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourBinaries,
  ourCommand,
  temporaryDir,
  test,
  until,
  type JsonObject,
} from "../support/index.js";
import { runProgram } from "./pair.js";

const root = await temporaryDir();
after(() => root.remove());

const keyFlag = (keyFile: string): string => `--backup-encryption-key-file=${keyFile}`;

/** A member's data directory and its backup location. */
class Site {
  readonly directory = mkdtempSync(join(root.path, "site-"));
  place = join(this.directory, "backup");
  env: NodeJS.ProcessEnv = { PATH: process.env["PATH"] };
  readonly #t: TestContext;
  #restores = 0;

  constructor(t: TestContext) {
    this.#t = t;
  }

  file(name: string, content: string): string {
    writeFileSync(join(this.directory, name), content);
    return join(this.directory, name);
  }

  async launch(...flags: readonly string[]): Promise<Member> {
    const all = [...longTimeoutFlags, `--backup-to=${this.place}`, ...flags];
    const member = Member.launch({
      ...(await optionsWithFixedIds(ourCommand(), join(this.directory, "data"), all)),
      env: this.env,
    });
    this.#t.after(() => member.kill());
    return member;
  }

  /** Runs a member until `values` are in the backup, and returns the hash of its keys. */
  async backUp(values: readonly (string | Buffer)[], ...flags: readonly string[]): Promise<unknown> {
    const member = await this.launch(...flags);
    await member.ready();
    await member.waitForLog("the backup has a snapshot");
    for (const value of values)
      await callAt(member.port, "KV/Put", { key: base64("key"), value: Buffer.from(value).toString("base64") });
    const { hash, hash_revision: revision } = await callAt(member.port, "Maintenance/HashKV", {});
    const keyFlags = flags.filter((flag) => flag.startsWith(keyFlag("")));
    const isStored = async (): Promise<boolean> =>
      (await this.snapshot("list", this.place, "-w=json", ...keyFlags)).stdout.includes(
        `"toRevision":${String(revision)},`,
      );
    // A graceful shutdown uploads the last entries, unless the machine is too busy.
    await member.stop();
    if (!(await isStored())) {
      const restarted = await this.launch(...flags);
      await until(isStored, "the last write is in the backup");
      await restarted.stop();
    }
    return hash;
  }

  etcdutl(...args: readonly string[]): ReturnType<typeof runProgram> {
    return runProgram(ourBinaries.etcdutl, args, { env: this.env });
  }

  snapshot(...args: readonly string[]): ReturnType<typeof runProgram> {
    return this.etcdutl("snapshot", ...args);
  }

  /** Restores a backup or a file, and returns the hash of its keys. */
  async restore(source: string, ...flags: readonly string[]): Promise<unknown> {
    const target = join(this.directory, `restored-${this.#restores++}`);
    const { code, stderr } = await this.snapshot("restore", source, `--data-dir=${target}`, ...flags);
    assert.equal(code, 0, stderr);
    assert.doesNotMatch(stderr, /Warning:/);
    return (JSON.parse((await this.etcdutl("hashkv", target, "-w=json")).stdout) as JsonObject)["hash"];
  }

  /** Returns the files of a backup directory by path, as latin1. */
  files(directory = this.place): Map<string, string> {
    const paths = readdirSync(directory, { recursive: true, encoding: "utf8" }).map((name) => join(directory, name));
    return new Map(paths.filter((path) => statSync(path).isFile()).map((path) => [path, readFileSync(path, "latin1")]));
  }

  path(extension: string): string {
    return [...this.files().keys()].toSorted().findLast((path) => path.endsWith(extension))!;
  }
}

const isEncrypted = (content: string): boolean => content.startsWith("age-encryption.org/v1\n");

test("an encrypted backup needs its key to be listed, verified or restored, and detects tampering", async (t) => {
  const site = new Site(t);
  const key = keyFlag(site.file("key", await generateIdentity()));
  const wrong = keyFlag(site.file("wrong", await generateIdentity()));
  const hash = await site.backUp(["top secret"], key);
  assert.ok([...site.files().values()].every((content) => isEncrypted(content) && !content.includes("top secret")));
  assert.equal(await site.restore(site.place, key), hash);
  assert.equal((await site.snapshot("verify", site.place, key)).code, 0);
  assert.equal((await site.snapshot("status", site.path(".db"), key)).code, 0);
  assert.equal((await site.etcdutl("hashkv", site.path(".db"), key)).code, 0);
  await site.restore(site.path(".db"), key);

  const never = `--data-dir=${join(site.directory, "never")}`;
  const assertFails = async (pattern: RegExp, ...args: readonly string[]): Promise<void> => {
    const { code, stderr } = await site.snapshot(...args);
    assert.notEqual(code, 0, args.join(" "));
    assert.match(stderr, pattern);
    assert.ok(!existsSync(join(site.directory, "never", "member", "wal")));
  };
  for (const args of [
    ["list", site.place],
    ["verify", site.place],
    ["restore", site.place, never],
    ["restore", site.path(".db"), never],
  ]) {
    await assertFails(/is encrypted: pass its key with --backup-encryption-key-file/, ...args);
    await assertFails(/is encrypted with a key that is not in/, ...args, wrong);
  }
  writeFileSync(site.path(".log"), readFileSync(site.path(".log")).subarray(0, -1));
  await assertFails(/\.log is corrupt/, "verify", site.place, key);
  await assertFails(/\.log is corrupt/, "restore", site.place, never, key);
});

test("a member with a wrong or missing key serves, reports the cause and changes no file", async (t) => {
  const site = new Site(t);
  await site.backUp(["value"], keyFlag(site.file("key", await generateIdentity())));
  const before = site.files();
  for (const flags of [[keyFlag(site.file("wrong", await generateIdentity()))], []]) {
    const member = await site.launch(...flags);
    await member.ready();
    await callAt(member.port, "KV/Put", { key: base64("other") });
    assert.match(await member.waitForLog("failed to back up"), /is encrypted/);
    await member.stop();
    assert.deepEqual(site.files(), before);
  }
});

test("encryption can be enabled for an existing location, and its key rotated", async (t) => {
  const site = new Site(t);
  const [old, next] = [await generateIdentity(), await generateIdentity()];
  const both = keyFlag(site.file("both", `${old}\n${next}\n`));
  await site.backUp(["plain"]);
  const plain = site.files();
  await site.backUp(["old key"], keyFlag(site.file("old", old)));
  await site.backUp(["both keys"], both);
  const hash = await site.backUp(["new key"], keyFlag(site.file("next", next)));
  for (const [path, content] of site.files()) assert.ok(isEncrypted(content) || plain.get(path) === content, path);
  assert.equal(await site.restore(site.place, both), hash);
});

test("a member does not start with an unusable key file or encryption flag", async (t) => {
  const site = new Site(t);
  const cases = [
    [keyFlag(site.file("empty", "")), /contains no key/],
    [keyFlag(join(site.directory, "absent")), /cannot read the backup encryption key file/],
    ["--backup-s3-sse=AES256", /requires an s3:\/\/ destination/],
  ] as const;
  for (const [flag, pattern] of cases) {
    const member = await site.launch(flag);
    assert.equal((await member.exited).code, 1);
    assert.match(member.log.join("\n"), pattern);
    assert.ok(!existsSync(join(site.directory, "data")));
  }
});

test("the server-side encryption flags apply to every upload", async (t) => {
  const bucket = new Bucket();
  await bucket.open();
  t.after(() => bucket.close());
  const site = Object.assign(new Site(t), { place: "s3://bucket/etcd" });
  Object.assign(site.env, bucket.variables);
  await site.backUp(["value"], "--backup-s3-sse=aws:kms:dsse", "--backup-s3-sse-kms-key-id=alias/etcd");
  const header = "x-amz-server-side-encryption";
  const uploads = bucket.requests.filter(({ method }) => method === "PUT");
  const seen = uploads.map(({ headers }) => [headers[header], headers[`${header}-aws-kms-key-id`]].join());
  assert.deepEqual([...new Set(seen)], ["aws:kms:dsse,alias/etcd"]);
  await site.restore(site.place);
});

extendedTest("keys from age-keygen work, and a backup that age has decrypted restores without a key", async (t) => {
  const age = await condaPackage("age", "1.3.1");
  if (age.kind === "skipped") return t.skip(age.reason);
  for (const keygenFlags of [[], ["-pq"]]) {
    const site = new Site(t);
    const keyFile = join(site.directory, "key");
    execFileSync(join(age.bin, "age-keygen"), [...keygenFlags, "-o", keyFile], { stdio: "ignore" });
    const hash = await site.backUp([randomBytes(200_000)], keyFlag(keyFile));
    const copy = join(site.directory, "decrypted");
    cpSync(site.place, copy, { recursive: true });
    for (const path of site.files(copy).keys())
      writeFileSync(path, execFileSync(join(age.bin, "age"), ["--decrypt", "--identity", keyFile, path]));
    assert.equal(await site.restore(copy), hash);
  }
});

extendedTest("backs up to rclone's S3 server and restores from it", async (t) => {
  const rclone = await condaPackage("rclone", "1.73.3");
  if (rclone.kind === "skipped") return t.skip(rclone.reason);
  const site = new Site(t);
  const storage = join(site.directory, "s3");
  mkdirSync(join(storage, "backups.example"), { recursive: true });
  const [port] = await freePorts(1);
  const args = ["serve", "s3", storage, `--addr=127.0.0.1:${port}`, "--auth-key=AKID,secret", "--config=/dev/null"];
  const server = spawn(join(rclone.bin, "rclone"), args, {
    env: { HOME: site.directory },
    stdio: ["ignore", "ignore", "pipe"],
  });
  t.after(() => server.kill("SIGKILL"));
  let output = "";
  server.stderr.on("data", (text: Buffer) => (output += text.toString()));
  await once(server, "spawn");
  await until(
    () => output.includes("Starting s3 server"),
    () => `rclone serves: ${output}`,
  );

  site.place = "s3://backups.example/my cluster";
  Object.assign(site.env, hermeticAws, {
    AWS_ENDPOINT_URL: `http://127.0.0.1:${port}`,
    AWS_ACCESS_KEY_ID: "AKID",
    AWS_SECRET_ACCESS_KEY: "secret",
  });
  // Enough data that the snapshot is a multipart upload, and more objects than fit on one page of a listing.
  const seeding = await site.launch("--backup-to=");
  await seeding.ready();
  for (let i = 0; i < 10; i++)
    await callAt(seeding.port, "KV/Put", {
      key: base64(`large${i}`),
      value: randomBytes(1_000_000).toString("base64"),
    });
  await seeding.stop();
  mkdirSync(join(storage, "backups.example", "my cluster"));
  for (let i = 0; i < 1100; i++) writeFileSync(join(storage, "backups.example", "my cluster", `0-foreign-${i}`), "");

  const key = keyFlag(site.file("key", await generateIdentity()));
  const hash = await site.backUp(["first", "second"], key);
  assert.ok([...site.files(storage)].some(([path, { length }]) => path.endsWith(".db") && length > 8 << 20));
  assert.equal(await site.restore(site.place, key), hash);
  assert.equal((await site.snapshot("verify", site.place, key)).code, 0);
});
