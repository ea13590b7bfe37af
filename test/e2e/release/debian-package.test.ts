/** Installs, upgrades and removes the package as the manual describes. runbooks.test.ts forms its cluster. */
import assert from "node:assert/strict";
import { basename } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { releaseArtifact } from "../../support/index.js";
import { bootHosts, debianSystem, type DebianHost } from "./debian-host.js";
import { commandsOf, longSkip } from "./harness.js";

const skip = longSkip();
const [install] = await commandsOf("installation.md", 1, "From the Debian package");
const [restart = ""] = await commandsOf("operation.md", 1, "Rolling upgrade");
const replacements = ["Replace Debian's etcd", "From Debian 13", "From Debian 12"];
const [replace, fromDebian13, fromDebian12] = await commandsOf("migrate.md", 3, ...replacements);
const start = "systemctl enable --now etcd";

async function bootHost(t: TestContext, suite: string, ...packages: string[]): Promise<DebianHost> {
  const system = await debianSystem(suite, ...packages);
  return (await bootHosts(t, { system, count: 1, files: [await releaseArtifact("deb")] })).hosts[0]!;
}

/** Installs Debian's etcd, which starts it, and writes a key. */
async function startDebiansEtcd({ shell }: DebianHost): Promise<void> {
  await shell(`apt-get install --yes etcd-server etcd-client
    echo ETCD_SNAPSHOT_COUNT=5000 >> /etc/default/etcd
    systemctl restart etcd
    until etcdctl put kept value; do sleep 1; done`);
}

/** Checks that etcd-ts serves the key, also after the replaced packages are purged. */
async function checkReplaced({ shell }: DebianHost): Promise<void> {
  assert.match(await shell("/proc/$(pgrep -x etcd)/exe --version"), /^etcd-ts Version/m);
  await shell("dpkg --purge etcd-server etcd-client; id etcd; systemctl restart etcd");
  assert.equal(await shell("etcdctl get kept --print-value-only"), "value\n");
  assert.match(await shell("cat /etc/default/etcd"), /^ETCD_SNAPSHOT_COUNT=5000$/m);
}

/** Lists the files with their owners, modes and digests, except for the empty lock file. */
const dataDigest = "find /var/lib/etcd -type f ! -name lock -printf '%p %u %m ' -exec sha256sum {} ';' | sort";

describe("the Debian package", { skip }, () => {
  test("sets up a member, and keeps its data through an upgrade, a removal and a purge", async (t) => {
    const { shell } = await bootHost(t, "bookworm");
    await shell(install!);
    assert.equal(await shell("stat -c '%U %a' /var/lib/etcd; pgrep -x etcd || echo stopped"), "etcd 700\nstopped\n");
    await shell(start, "etcdctl put kept value");
    const servicePid = (): Promise<string> => shell("pgrep -x -u etcd etcd");
    const pid = (await servicePid()).trim();
    for (const name of ["AUTO_MAINTENANCE", "CONTAIN_GROWTH"])
      assert.ok((await shell(`cat /proc/${pid}/environ`)).includes(`ETCD_${name}=true\0`), name);

    const installNext = install!.trim().replace("0.1.0", "0.2.0");
    await shell(`dpkg-deb --raw-extract ${basename(await releaseArtifact("deb"))} next
      sed -i 's/^Version: .*/Version: 99/' next/DEBIAN/control
      dpkg-deb -Znone --build next ${installNext.split(" ").at(-1)}
      ${installNext}`);
    assert.equal((await servicePid()).trim(), pid, "an upgrade does not restart the member");
    await shell("unit=etcd", restart);
    assert.notEqual((await servicePid()).trim(), pid);

    await shell("apt-get remove --yes etcd-ts");
    await assert.rejects(servicePid());
    const data = await shell(dataDigest);
    assert.match(data, /default\/member\/snap\/db etcd /);
    await shell("apt-get purge --yes etcd-ts; test ! -e /etc/default/etcd");
    assert.equal(await shell(`find /etc/systemd -name 'etcd*'; ${dataDigest}`), data);
    await shell(install!, start);
    assert.equal(await shell("etcdctl get kept --print-value-only"), "value\n");
  });

  test("has no lintian errors", async (t) => {
    const { shell } = await bootHost(t, "bookworm", "lintian", "needrestart");
    assert.doesNotMatch(await shell("lintian --allow-root --fail-on error *.deb"), /^E:|unused-override/m);
  });

  test("keeps needrestart from restarting the member", async (t) => {
    const { shell } = await bootHost(t, "bookworm", "lintian", "needrestart");
    const overrides = (): Promise<string> =>
      shell(`perl -e 'do "/etc/needrestart/needrestart.conf"; die $@ if $@;
        while (($unit, $restarts) = each %{$nrconf{override_rc}}) { print $restarts if "etcd.service" =~ /$unit/ }'`);
    assert.equal(await overrides(), "");
    await shell(install!);
    assert.equal(await overrides(), "0");
  });

  test("unmasks a unit that a removed package has masked, but not one that the administrator has", async (t) => {
    const { shell } = await bootHost(t, "bookworm");
    const mask = "/etc/systemd/system/etcd.service";
    await shell(`DPKG_MAINTSCRIPT_PACKAGE=etcd-server deb-systemd-helper mask etcd.service; test -L ${mask}`);
    assert.equal(await shell(`dpkg --install *.deb >&2; readlink ${mask} || true`), "");
    assert.equal(await shell(`ln -s /dev/null ${mask}; dpkg --install *.deb >&2; readlink ${mask}`), "/dev/null\n");
  });

  test("replaces the etcd 3.5 of Debian 13 on the same data directory", async (t) => {
    const host = await bootHost(t, "trixie");
    await startDebiansEtcd(host);
    const members = await host.shell("etcdctl member list");
    await host.shell(replace! + fromDebian13!);
    await checkReplaced(host);
    assert.equal(await host.shell("etcdctl member list"), members);
  });

  test("replaces the etcd 3.4 of Debian 12 from a snapshot, and leaves its data unchanged", async (t) => {
    const host = await bootHost(t, "bookworm");
    await startDebiansEtcd(host);
    await host.shell(replace!);
    const data = await host.shell(dataDigest);
    await assert.rejects(
      host.shell("runuser -u etcd -- etcd --data-dir /var/lib/etcd/default"),
      /written by an etcd before 3\.5/,
    );
    assert.equal(await host.shell(dataDigest), data);
    await host.shell(fromDebian12!);
    await checkReplaced(host);
  });
});
