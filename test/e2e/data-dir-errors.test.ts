/**
 * Tests data directories that are unusable or full. With an unusable one, the member must exit with etcd's exit code
 * and say how to fix the problem. With a full one, it must keep serving what it can and lose no data.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chmod, chown, mkdir, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after } from "node:test";
import {
  base64,
  callOn,
  encodeMessage,
  etcdTest,
  freePorts,
  GrpcClient,
  hangMs,
  longTimeoutFlags,
  Member,
  ourCommand,
  SmallDisk,
  temporaryDir,
  test,
  until,
  type GrpcReply,
  type MemberOptions,
} from "../support/index.js";

const ours = ourCommand();
const isRoot = process.getuid?.() === 0;
/**
 * UID of the user `nobody`. When the tests run as root, the member is started as this user so that file permissions
 * apply.
 */
const nobody = 65_534;

const cleanups: (() => Promise<void>)[] = [];
after(async () => {
  for (const clean of cleanups.toReversed()) await clean();
});

const newDir = async (): Promise<string> => {
  const dir = await temporaryDir();
  cleanups.push(dir.remove);
  return dir.path;
};

const newOptions = async (command: readonly string[], dataDir: string): Promise<MemberOptions> => {
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  return { command, dataDir, clientPort, peerPort };
};

const logTail = (member: Member): string => member.log.slice(-4).join("\n");

/** Launches a member that must exit on its own. Returns its exit code and last log lines. */
const failedStart = async (options: MemberOptions): Promise<{ code: number | null; log: string }> => {
  const member = Member.launch(options);
  const timer = setTimeout(() => member.signal("SIGKILL"), hangMs);
  const { code } = await member.exited;
  clearTimeout(timer);
  return { code, log: logTail(member) };
};

interface UnusableDir {
  readonly name: string;
  /** Creates the unusable path inside an empty directory, and returns the value for --data-dir. */
  readonly make: (dir: string) => Promise<string>;
  readonly expectedLog: RegExp;
  /** Whether the member must run as a user other than root. */
  readonly asNobody?: boolean;
}

const unusable: readonly UnusableDir[] = [
  {
    name: "a file",
    make: async (dir) => {
      await writeFile(join(dir, "data"), "");
      return join(dir, "data");
    },
    expectedLog: /data is not a directory\. Choose another --data-dir/,
  },
  {
    name: "a directory below a file",
    make: async (dir) => {
      await writeFile(join(dir, "file"), "");
      return join(dir, "file", "data");
    },
    expectedLog: /file is not a directory\. Choose another --data-dir/,
  },
  {
    name: "a directory without write permission",
    make: async (dir) => {
      await mkdir(join(dir, "data"), { mode: 0o500 });
      if (isRoot) await chown(join(dir, "data"), nobody, nobody);
      return join(dir, "data");
    },
    expectedLog: /data cannot be used: this process runs as user \d+ .*mode 500.*chown/,
    asNobody: true,
  },
];

/** Whether an unprivileged user can execute the program at all. */
const canRunAsNobody =
  !isRoot || spawnSync(ours[0]!, [...ours.slice(1), "--version"], { uid: nobody, gid: nobody }).status === 0;

for (const { name, make, expectedLog, asNobody = false } of unusable) {
  const skip = asNobody && !canRunAsNobody && "the user nobody cannot access the program's directory";
  test(`${name} as the data directory fails the start with advice on how to fix it`, { skip }, async () => {
    const dir = await newDir();
    await chmod(dir, 0o755);
    const dataDir = await make(dir);
    const before = await readdir(dir, { recursive: true });
    const user = asNobody && isRoot ? { userId: nobody } : {};
    const result = await failedStart({ ...(await newOptions(ours, dataDir)), ...user });
    assert.equal(result.code, 1, result.log);
    assert.match(result.log, expectedLog);
    assert.deepEqual(await readdir(dir, { recursive: true }), before, "nothing was created");
  });
  // Only root can access the cache that holds the etcd binary.
  if (asNobody) continue;
  etcdTest(`${name} as the data directory makes a real etcd exit with the same code`, async (_, { etcd }) => {
    const dataDir = await make(await newDir());
    assert.equal((await failedStart(await newOptions([etcd], dataDir))).code, 1);
  });
}

const put = async (port: number, key: string, bytes = 10): Promise<GrpcReply> => {
  const client = new GrpcClient(port);
  const value = Buffer.alloc(bytes, key).toString("base64");
  const request = encodeMessage("etcdserverpb.PutRequest", { key: Buffer.from(key).toString("base64"), value });
  const reply = await client.unary("/etcdserverpb.KV/Put", request);
  client.close();
  return reply;
};

const has = async (port: number, key: string): Promise<boolean> => {
  const client = new GrpcClient(port);
  const request = encodeMessage("etcdserverpb.RangeRequest", { key: Buffer.from(key).toString("base64") });
  const reply = await client.unary("/etcdserverpb.KV/Range", request);
  client.close();
  assert.equal(reply.status, 0, reply.message);
  return reply.messages[0]?.includes(key) === true;
};

/** Sends puts until one gets a matching response. */
const putUntil = async (port: number, prefix: string, matches: (reply: GrpcReply) => boolean): Promise<void> => {
  let tries = 0;
  let lastResponse = "";
  const putMatches = async (): Promise<boolean> => {
    const reply = await put(port, `${prefix}${tries++}`);
    lastResponse = `${reply.status} ${reply.message}`;
    return matches(reply);
  };
  await until(putMatches, () => `a response other than ${lastResponse}`);
};

/** Mounts a small, resizable file system. Returns the reason as a string if that is not possible. */
const newDisk = async (megabytes: number): Promise<SmallDisk | string> => {
  const disk = SmallDisk.mount(await newDir(), megabytes);
  if (typeof disk !== "string") cleanups.push(async () => disk.unmount());
  return disk;
};

/**
 * Sends puts until the member exits (returns false) or rejects one with NOSPACE (returns true). Appends the keys of
 * successful puts to `acknowledged`.
 */
const fill = async (port: number, acknowledged: string[]): Promise<boolean> => {
  for (let i = 0; i < 200; i++) {
    const key = `last${i}`;
    const reply = await put(port, key, 1 << 20).catch(() => undefined);
    if (reply?.status === 0) acknowledged.push(key);
    else return reply?.message === noSpaceText;
  }
  throw new Error("200 MiB of puts succeeded on a full disk");
};

const noSpaceText = "etcdserver: mvcc: database space exceeded";

test("on a full disk reads continue, freeing space clears the alarm, and acknowledged writes survive a fatal exit", async (t) => {
  const disk = await newDisk(1_000);
  if (typeof disk === "string") return t.skip(disk);
  const options = await newOptions(ours, join(disk.path, "data"));
  const { clientPort } = options;
  const member = await Member.start(options);
  // Clean up on failure too, because a running member would keep this process alive.
  t.after(() => member.kill());
  assert.equal((await put(clientPort, "kept")).status, 0);
  disk.fill({ dataDir: options.dataDir });
  await putUntil(clientPort, "refused", ({ message }) => message === noSpaceText);
  assert.ok(await has(clientPort, "kept"));
  disk.resize(1_000);
  await putUntil(clientPort, "again", ({ status }) => status === 0);
  // The disk fills up before the alarm can be raised. If the member then exits, it must log the cause.
  disk.setFreeSpace(1);
  const acknowledged: string[] = [];
  const isAlive = await fill(clientPort, acknowledged);
  if (isAlive) await member.stop();
  const exit = await member.exited;
  t.diagnostic(`exited with ${JSON.stringify(exit)} after ${acknowledged.length} more puts`);
  if (!isAlive) {
    assert.equal(exit.code, 1);
    assert.match(logTail(member), /"level":"fatal".*(No space left|ENOSPC|EIO).*free (up )?disk space and restart/i);
  }
  // A start on the full disk may or may not succeed, but it must not lose data.
  const onFullDisk = Member.launch(options);
  await Promise.race([onFullDisk.exited, onFullDisk.ready().catch(() => {})]);
  await onFullDisk.kill();
  disk.resize(1_000);
  const again = await Member.start(options);
  t.after(() => again.kill());
  for (const key of ["kept", ...acknowledged]) assert.ok(await has(clientPort, key), key);
});

const megabytes = 100;
for (const valueBytes of [100 << 10, 1 << 20]) {
  const title = `a ${megabytes} MB volume accepts concurrent puts until it is full, and again after space is freed`;
  test(`${title} (values of ${valueBytes >> 10} KiB)`, async (t) => {
    const disk = await newDisk(megabytes);
    if (typeof disk === "string") return t.skip(disk);
    const member = await Member.start({
      ...(await newOptions(ours, join(disk.path, "data"))),
      flags: longTimeoutFlags,
    });
    t.after(() => member.kill());
    const value = Buffer.alloc(valueBytes, "v").toString("base64");
    let stored = 0;
    let lastKey = "";
    const fillUp = async (name: number): Promise<void> => {
      const client = new GrpcClient(member.port);
      for (let i = 0; ; i++) {
        const request = { key: base64(`fill ${name} ${i}`), value };
        const reply = await client.unary("/etcdserverpb.KV/Put", encodeMessage("etcdserverpb.PutRequest", request));
        if (reply.status !== 0) {
          assert.equal(reply.message, noSpaceText);
          break;
        }
        stored += valueBytes;
        lastKey = `fill ${name} ${i}`;
      }
      client.close();
    };
    await Promise.all(Array.from({ length: 32 }, (_, name) => fillUp(name)));
    t.diagnostic(`${(stored / 2 ** 20).toFixed(0)} MiB were stored`);
    assert.ok(stored > (megabytes << 20) / 2, `only ${stored} bytes were stored`);
    assert.ok(await has(member.port, lastKey));
    const client = new GrpcClient(member.port);
    const range = { key: base64("fill"), range_end: base64("film") };
    const { header } = await callOn(client, "KV/DeleteRange", range);
    const { revision } = header as { revision: string };
    await callOn(client, "KV/Compact", { revision, physical: true });
    await callOn(client, "Maintenance/Defragment", {});
    client.close();
    await putUntil(member.port, "again", ({ status }) => status === 0);
  });
}
