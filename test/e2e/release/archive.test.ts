/**
 * Tests the programs of the release archive. They are installed as docs/installation.md describes, and then run on a
 * read-only system with a noexec /tmp, on which neither Node.js nor the checkout is visible.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, afterEach, before, describe, test } from "node:test";
import { generateIdentity } from "age-encryption";
import {
  condaPackage,
  packageRoot,
  releaseArtifact,
  restrictingWrapper,
  Sandbox,
  temporaryDir,
  until,
  type TemporaryDir,
} from "../../support/index.js";
import { commandsOf, embeddedFiles, longSkip, sha256 } from "./harness.js";

const sysroot = process.arch === "x64" ? "sysroot_linux-64" : "sysroot_linux-aarch64";

let dir: TemporaryDir;
let sandbox: Sandbox;
let installOutput: string;
/** The unpacked archive, as the test process sees it. */
let unpacked: string;

/** Afterwards, /mnt is the only writable directory besides /tmp, and /mnt/bin is a writable view of /usr/local/bin. */
const restrictSystem = `
mount --bind /dev/null "$1"
mount -t tmpfs -o ro tmpfs "$2"
mount -t tmpfs -o noexec tmpfs /tmp
mount -o remount,bind,ro /usr/local/bin
mount -o remount,bind,ro /`;

const shell = (script: string): Promise<string> => sandbox.shell(`cd /mnt/work\n${script}`);

/** Runs `command`, which starts a member on the default ports, and returns its PID once it serves. */
async function serve(command: string): Promise<string> {
  const server = sandbox.spawn(["bash", "-c", `cd /mnt/work; echo $$; ${command}`]);
  const isSettled = (): boolean =>
    /ready to serve client requests/.test(server.stderr) || server.child.exitCode !== null;
  await until(isSettled, () => server.stderr);
  assert.equal(server.child.exitCode, null, server.stderr);
  return server.stdout.trim();
}

describe("the archive's programs", { skip: longSkip() }, () => {
  before(async () => {
    const archive = await releaseArtifact("archive");
    [dir, sandbox] = [await temporaryDir(), await Sandbox.open()];
    unpacked = join(dir.path, /(etcd-v[^/]+)\.tar\.gz$/.exec(archive)![1]!);
    const [install = ""] = await commandsOf("installation.md", 1, "From the archive");
    await sandbox.shell(
      'mkdir "$1/bin" "$1/work"; ln -s "$2"/* "$1"; mount --bind "$1" /mnt',
      dir.path,
      dirname(archive),
    );
    sandbox.env["PATH"] = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    installOutput = await sandbox.shell(`mount --bind /mnt/bin /usr/local/bin; cd /mnt\n${install}`);
    await sandbox.shell(restrictSystem, process.execPath, packageRoot);
  });

  afterEach(() =>
    shell("for pid in $(pgrep -x etcd); do kill -9 $pid; tail --pid $pid -s 0.05 -f /dev/null; done; rm -rf ./*"),
  );

  after(async () => {
    await sandbox.close();
    await dir.remove();
  });

  test("report etcd's version in etcd's format, and the version and commit of etcd-ts", () => {
    const lines = "etcd Version: 3.7.\\d+\nGit SHA: [0-9a-f]{9}\\S*\nGo Version: .*\nGo OS/Arch: linux/\\w+\n";
    assert.match(installOutput, new RegExp(`\\.tar\\.gz: OK\n${lines}etcd-ts Version: \\d+\\.\\d+\\.\\d+\n$`));
  });

  test("come with an SBOM that has the version and digest of the Node.js in them, and with license texts", () => {
    type Component = { name: string; version: string; hashes?: [{ content: string }] };
    const { components } = JSON.parse(readFileSync(join(unpacked, "sbom.cdx.json"), "utf8")) as {
      components: Component[];
    };
    const node = components.find(({ name }) => name === "node")!;
    assert.ok(installOutput.includes(`Node.js v${node.version})`));
    const files = embeddedFiles(join(unpacked, "etcd"));
    assert.equal(sha256(files.get("node")!), node.hashes![0].content);
    const addons = [...files.keys()].filter((path) => /uws_\w+\.node/.test(path));
    assert.equal(addons.length, 1, "only one binary of uWebSockets.js is included");

    assert.match(readFileSync(join(unpacked, "NOTICE"), "utf8"), /^etcd \(https:/m);
    const licenses = readFileSync(join(unpacked, "THIRD-PARTY-LICENSES.txt"), "utf8");
    for (const name of [
      "lmdb",
      "pino",
      "yaml",
      "@aws-sdk/client-s3",
      "rustls",
      "aws-lc-sys",
      "preact",
      "uplot",
      "k8s.io/api",
    ])
      assert.ok(
        components.some((each) => each.name === name),
        name,
      );
    for (const { name, version } of components) assert.ok(licenses.includes(`\n${name} ${version} (`), name);
    assert.match(licenses, /The OpenLDAP Public License/);
    assert.match(licenses, /LiteSpeed Technologies/);
  });

  test("have no path of the build's cache in their snapshot of Node.js", () => {
    // Both builds of reproducible.test.ts use the same cache.
    const snapshot = embeddedFiles(join(unpacked, "etcd")).get("dist/bundle/member.snapshot")!;
    assert.ok(!snapshot.includes("/etcd-ts/release/"));
  });

  test("need no glibc later than 2.28, except for the optional uWebSockets.js", async () => {
    const pid = await serve("exec etcd --node-http-server");
    const addons = `$(find /proc/${pid}/fd -lname '/memfd:*.node*' -exec test -s {} ';' -print)`;
    const symbols = await shell(`objdump --dynamic-syms /usr/local/bin/etcd ${addons}`);
    assert.equal(symbols.match(/file format/g)!.length, 3);
    assert.equal(Math.max(...Array.from(symbols.matchAll(/GLIBC_2\.(\d+)/g), ([, minor]) => Number(minor))), 28);
    assert.doesNotMatch(await shell(`objdump --private-headers /usr/local/bin/etcd ${addons}`), /RPATH|RUNPATH/);
  });

  test("serve TLS and HTTP, back up and restore on a system with the libraries of RHEL 8", async (t) => {
    const [glibc, gcc] = [
      await condaPackage(sysroot, "2.28"),
      await condaPackage("libstdcxx-ng", "8.5.0", "libgcc-ng"),
    ];
    if (glibc.kind === "skipped" || gcc.kind === "skipped") return t.skip("needs conda");
    await shell(`mkdir -p /mnt/old/{bin,dev,proc,tmp,lib64}; cd /mnt/old; ln -s lib64 lib
      cp -a ${dirname(glibc.bin)}/*-conda-linux-gnu/sysroot/lib64/*.so* lib64
      cp ${dirname(gcc.bin)}/lib/{libstdc++.so.6,libgcc_s.so.1} lib64
      mount --bind /usr/local/bin bin; mount --rbind /dev dev; mount --rbind /proc proc`);
    const [old, url] = ["chroot /mnt/old", "https://127.0.0.1:2379"];
    const pid = await serve(
      `exec ${old} etcd --auto-tls --{listen,advertise}-client-urls=${url} --listen-peer-urls=http://127.0.0.1:2380 --backup-to=backup`,
    );
    assert.match(await shell(`cat /proc/${pid}/maps`), /libc-2\.28\.so/);
    const flags = `--endpoints=${url} --insecure-skip-tls-verify`;
    await shell(`${old} etcd-bench ${flags} --quick --only put-200`);
    await shell(`${old} etcdctl ${flags} put k v; ${old} etcdctl ${flags} --command-timeout=5m defrag`);
    assert.match(await shell(`curl -skf ${url}/v3/kv/range -d '{"key":"aw=="}'`), /"value":"dg=="/);
    await until(
      () => sandbox.succeeds(`${old} etcdutl snapshot restore backup --data-dir restored`),
      "the backup can be restored",
    );
  });

  test("start their child processes with a file capability, but no script of the caller", async () => {
    await shell(
      `chmod 777 . /mnt; cp /usr/local/bin/etcd .; setcap cap_ipc_lock+ep etcd; ln etcd etcdutl; touch own.js`,
    );
    // The shell drops the rest of root's capabilities.
    const asUser = `setpriv --reuid=65534 --regid=65534 --clear-groups sh -c 'exec "$@"' -`;
    assert.match(await shell(`${asUser} ./etcdutl disk-check --data-dir . --duration 1s -w json || true`), /"verdict"/);
    await assert.rejects(
      shell(`${asUser} ./etcd /proc/self/exe/../../../mnt/work/own.js`),
      /is not part of this program/,
    );
    const pid = await serve(`exec ${asUser} ./etcd --backup-to backup`);
    assert.equal(await shell(`cat /proc/${pid}/comm`), "etcd\n");
    await until(
      () => sandbox.succeeds("cd /mnt/work; etcdutl snapshot restore backup --data-dir restored"),
      "the backup can be restored",
    );
  });

  test("look like etcd in the process list, and map Node.js from their own file", async () => {
    const pid = await serve("exec etcd --name 'a b' --max-txn-ops=7");
    assert.equal(await shell("pgrep -f ^etcd"), `${pid}\n`);
    assert.equal(await shell(`cat /proc/${pid}/cmdline`), "etcd\0--name\0a b\0--max-txn-ops=7\0");
    assert.match(await shell("curl -s localhost:2379/debug/vars"), /"cmdline": \["etcd","--name","a b",/);
    const code = (await shell(`cat /proc/${pid}/maps`)).matchAll(/^(\w+)-(\w+) r-xp .* \/usr\/local\/bin\/etcd$/gm);
    const sizes = Array.from(code, ([, start, end]) => Number.parseInt(end!, 16) - Number.parseInt(start!, 16));
    assert.ok(Math.max(...sizes) > 20_000_000, sizes.join());
  });

  const clientUrls = "http://127.0.0.1:2379,http://[::0]:3379";
  const traced = "strace -f -o trace -e trace=bind,clone,clone3 etcd --advertise-client-urls=http://127.0.0.1:2379";
  /** Returns the client ports that were bound before and after Node.js started its first thread. */
  const boundPorts = async (): Promise<string[][]> =>
    (await shell("cat trace"))
      .split(/CLONE_THREAD(.*)/s, 2)
      .map((calls) => calls.match(/(?<=htons\()\d379(?=\))/g) ?? []);

  for (const [source, command] of Object.entries({
    "a flag": `${traced} --name gateway --listen-client-urls=${clientUrls} <&-`,
    "a repeated flag": `${traced} --listen-client-urls=http://127.0.0.1:4379 -listen-client-urls ${clientUrls}`,
    "a variable": `ETCD_LISTEN_CLIENT_URLS=${clientUrls} ${traced}`,
  })) {
    test(`open the client ports of ${source} before Node.js starts, and serve on those sockets`, async () => {
      await serve(command);
      await shell("etcdctl put k v; etcdctl --endpoints 127.0.0.1:3379 get k");
      assert.deepEqual(await boundPorts(), [["2379", "3379"], []]);
    });
  }

  test("start a member from their snapshot of Node.js", async () => {
    // Node.js exits if it cannot use a snapshot that it has opened.
    await serve("strace -o trace --decode-fds=path -e trace=openat etcd");
    assert.match(await shell("cat trace"), /"\/proc\/self\/fd\/\d+", O_RDONLY.* = \d+<\/memfd:\S*member\.snapshot/);
  });

  test("open no port to print the version, and close a port that the configuration does not have", async () => {
    await shell(`ETCD_LISTEN_CLIENT_URLS=${clientUrls} ${traced} --version`);
    assert.deepEqual(await boundPorts(), [[], []]);
    await serve(`exec etcd --initial-cluster-token --listen-client-urls=${clientUrls}`);
    await shell("etcdctl put k v");
    await assert.rejects(shell("exec 3</dev/tcp/127.0.0.1/3379"), /Connection refused/);
  });

  test("keep serving, and start threads and processes, after their file is replaced", async () => {
    await shell(`cp /usr/local/bin/etcd .; printf 'backup-to: backup\\nbcrypt-cost: 4\\n' > etcd.yml`);
    const pid = await serve("exec ./etcd --config-file etcd.yml");
    await shell(`echo 'not a program' > new; mv new etcd`);
    await shell("etcdctl put k v; etcdctl user add u:p; etcdctl --command-timeout 5m defrag");
    assert.match(await shell(`curl -sf localhost:2379/v3/kv/range -d '{"key":"aw=="}'`), /"value":"dg=="/);

    await until(() => sandbox.succeeds(`pgrep -P ${pid}`), "the backup process runs");
    await shell(`kill -9 $(pgrep -P ${pid}); etcdctl put k later`);
    const isBackedUp = async (): Promise<boolean> =>
      /"toRevision": ?3/.test(await shell("etcdutl snapshot list backup -w json || true"));
    await until(isBackedUp, "a new backup process stores the last write");
  });

  test("save, inspect and restore a snapshot, and check a disk", async () => {
    await serve("exec etcd");
    await shell("etcdctl put k v; etcdctl snapshot save s.db; etcdutl snapshot restore s.db --data-dir restored");
    assert.match(await shell("etcdctl snapshot status s.db -w json"), /"revision":2,/);
    assert.match(await shell("etcdutl disk-check --data-dir . --duration 1s -w json || true"), /"verdict"/);
  });

  test("back up to S3 with encryption, which loads the largest of their packages", async (t) => {
    const rclone = await condaPackage("rclone", "1.73.3");
    if (rclone.kind === "skipped") return t.skip(rclone.reason);
    await shell(`mkdir -p s3/bucket; echo ${await generateIdentity()} > key`);
    sandbox.spawn([join(rclone.bin, "rclone"), "serve", "s3", "/mnt/work/s3", "--auth-key=AKID,secret", "--config="]);
    const aws =
      "AWS_ENDPOINT_URL=http://127.0.0.1:8080 AWS_REGION=us-east-1 AWS_ACCESS_KEY_ID=AKID AWS_SECRET_ACCESS_KEY=secret";
    const backup = "s3://bucket/etcd --backup-encryption-key-file key";
    await serve(`${aws} exec etcd --backup-to ${backup}`);
    const restore = `${aws} etcdutl snapshot restore ${backup} --data-dir /mnt/work/restored`;
    await until(() => sandbox.succeeds(`cd /mnt/work; ${restore}`), "the backup can be restored");
  });

  test("include the other packages that they load on demand", async () => {
    // The launcher runs any embedded file that is named as its first argument.
    for (const name of ["diff", "http-proxy-agent", "https-proxy-agent", "ws", "yauzl"])
      await shell(`etcd /proc/self/exe/node_modules/${name}/index.js`);
  });

  test("include the web console", async () => {
    await serve("exec etcd");
    await shell(`etcdctl put k '{"a":1}'`);
    const running = sandbox.spawn(["etcdctl", "console"]);
    await until(() => running.stdout.includes("Ctrl-C") || running.child.exitCode !== null, "the console starts");
    const [, origin, token] = /(\S+)\/#token=(\S+)/.exec(running.stdout) ?? assert.fail(running.stderr);
    assert.match(
      await shell(`curl -sf ${origin}/{,main.css,icon.svg}; curl -sfo /dev/null ${origin}/main.js`),
      /<title>etcd console/,
    );
    const call = `curl -sf -H 'Origin: ${origin}' -H 'Authorization: Bearer ${token}' ${origin}/api`;
    assert.match(await shell(`${call}/value -d '{"key":"k","view":"yaml"}'`), /"content":"a: 1\\n"/);
    assert.match(await shell(`${call}/diff -d '{"key":"k"}'`), /"\+\{"/);
  });

  test("include the load bench", async () => {
    await serve("exec etcd");
    const report = await shell("etcd-bench --endpoints 127.0.0.1:2379 --quick --only put-200");
    assert.match(report, /^put, 200\/s offered +\d+/m);
    // On a busy machine, the size can miss a limit.
    const kubernetes = "etcd-bench --endpoints 127.0.0.1:2379 --kubernetes --nodes 40 --seconds 0.5 --warmup 0.1";
    assert.match(await shell(`${kubernetes} || true`), /^40 .* (passed|missed)/m);
  });

  test("ignore the variables and flags of Node.js, and pass the variables on to other programs", async () => {
    const foreign = "NODE_OPTIONS=--no-such-flag NODE_V8_COVERAGE=coverage OPENSSL_CONF=openssl.cnf";
    await shell("printf 'nodejs_conf = missing\\nconfig_diagnostics = 1\\n[' > openssl.cnf");
    await serve(`${foreign} exec etcd`);
    assert.equal(await shell(`${foreign} etcdctl lock name -- printenv NODE_OPTIONS`), "--no-such-flag\n");
    assert.doesNotMatch(await shell("ls"), /coverage/);
    for (const flag of ["--eval=1", "--inspect", "--env-file=missing", "--experimental-config-file=missing"]) {
      const { status, stderr } = await sandbox.spawn(["etcd", flag]).exited;
      assert.equal(status, 2, stderr);
      assert.match(stderr, /^flag provided but not defined/);
    }
  });

  test("do not depend on the working directory", async () => {
    await shell("echo '{ invalid' > package.json");
    await serve("exec etcd");
    await shell("etcdctl put k v; mkdir -m 700 private; cd private; setpriv --reuid=65534 etcdctl get k");
    await shell("mkdir gone; cd gone; rmdir ../gone; etcdctl get k");
  });

  test("survive SIGHUP only under nohup", async () => {
    const pid = await serve("exec nohup etcd");
    await shell(`kill -HUP ${pid}; etcdctl put k v; kill ${pid}; tail --pid ${pid} -s 0.05 -f /dev/null`);
    const other = await serve("NOHUP=1 exec etcd");
    await shell(`kill -HUP ${other}`);
    await until(async () => !(await sandbox.succeeds(`kill -0 ${other}`)), "the member exits");
  });

  test("run their own command under any other name, and with closed standard streams", async () => {
    assert.match(await shell("ln -s /usr/local/bin/etcdctl ctl; ./ctl version <&- 2>&-"), /^etcdctl version: 3\.7/);
  });

  test("name the setting that keeps Node.js from starting", () => {
    for (const [restriction, advice] of [
      ["execute", /MemoryDenyWriteExecute=no/],
      ["kill memfd_create", /SystemCallFilter=memfd_create in/],
    ] as const) {
      const [wrapper, ...words] = [...restrictingWrapper(restriction, dir.path), join(unpacked, "etcd"), "--version"];
      assert.match(spawnSync(wrapper, words, { cwd: dir.path, encoding: "utf8" }).stderr, advice);
    }
  });

  test("serve, and start threads, under a seccomp profile that forbids clone3", async () => {
    const wrapper = restrictingWrapper("deny clone3", dir.path).join(" ").replaceAll(dir.path, "/mnt");
    await serve(`exec ${wrapper} etcd`);
    await shell(`${wrapper} etcdctl put k v; ${wrapper} etcdctl snapshot save s.db`);
    assert.match(await shell(`${wrapper} etcdutl snapshot status s.db -w json`), /"revision":2,/);
  });

  test("explain a low limit on reserved memory", async () => {
    assert.match(await shell('(ulimit -d 400000; etcd 2>&1) || echo "status $?"'), /LimitDATA.*\nstatus 1\n$/);
  });

  test("explain a truncated file and a low address space limit", async () => {
    const output = await shell(`head -c 10M /usr/local/bin/etcd > cut; chmod +x cut
      ./cut --version 2>&1 || echo "status $?"
      (ulimit -v 1000000; etcd 2>&1) || echo "status $?"`);
    assert.match(
      output,
      /^\.\/cut: the program file is incomplete.*\nstatus 1\netcd: cannot allocate memory.*\nstatus 1\n$/,
    );
  });
});
