/**
 * Follows docs/bare-metal.md in minimal Debian systems, each a chroot in a sandbox. systemd needs writable cgroups, so
 * Debian's `systemctl` package runs the service instead. It applies the unit's user, variables and command, but not its
 * sandboxing.
 */
import assert from "node:assert/strict";
import { basename, join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { releaseArtifact, type Sandbox } from "../../support/index.js";
import { bootstrapDebian, commandsOf, longSkip, openSandbox } from "./harness.js";

const skip = longSkip();
const [install, prepareDisk, checkDisk, start, testCluster, upgrade, replace, fromDebian13, fromDebian12] =
  await commandsOf("bare-metal.md", 9);

/** Returns a cached system with package lists, and with Debian's etcd packages downloaded but not installed. */
function debianSystem(suite: string): Promise<string> {
  const args = [
    "--variant=apt",
    "--include=adduser,ca-certificates,e2fsprogs,mount,procps,systemctl",
    ...(suite === "bookworm" ? ["--include=lintian,needrestart"] : []),
    "--skip=cleanup/apt",
    '--customize-hook=chroot "$1" apt-get install --yes --download-only etcd-server etcd-client',
  ];
  return bootstrapDebian("host", suite, args);
}

const mountSystem = `
mkdir "$2"/{root,upper,work}
mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work" "$2/root"
mount -t proc proc "$2/root/proc"
mount -t sysfs -o ro sysfs "$2/root/sys"
mkdir -p "$2/root/run/systemd/system"
cp "$3" "$2/root/root/"
hostname host`;

interface Host {
  readonly sandbox: Sandbox;
  readonly root: string;
  /** Runs a script as root, in the directory with the package. */
  readonly shell: (script: string) => Promise<string>;
}

async function bootHost(t: TestContext, suite: string): Promise<Host> {
  const { sandbox, dir } = await openSandbox(t);
  await sandbox.shell(mountSystem, await debianSystem(suite), dir, await releaseArtifact("deb"));
  sandbox.env["DEBIAN_FRONTEND"] = "noninteractive";
  const root = join(dir, "root");
  const shell = (script: string): Promise<string> =>
    sandbox.shell('chroot "$1" bash -e -o pipefail -c "cd /root; $2"', root, script);
  await shell("echo 127.0.0.1 localhost host > /etc/hosts");
  return { sandbox, root, shell };
}

/** Installs Debian's etcd, which starts it, and writes a key. */
async function startDebiansEtcd({ shell }: Host): Promise<void> {
  await shell(`apt-get install --yes etcd-server etcd-client
    echo ETCD_SNAPSHOT_COUNT=5000 >> /etc/default/etcd
    systemctl restart etcd
    until etcdctl put kept value; do sleep 1; done`);
}

/** Checks that etcd-ts serves the key, also after the replaced packages are purged. */
async function checkReplaced({ shell }: Host): Promise<void> {
  assert.match(await shell("/proc/$(pgrep -x etcd)/exe --version"), /^etcd-ts Version/m);
  await shell("dpkg --purge etcd-server etcd-client; id etcd; systemctl restart etcd");
  assert.equal(await shell("etcdctl get kept --print-value-only"), "value\n");
  assert.match(await shell("cat /etc/default/etcd"), /^ETCD_SNAPSHOT_COUNT=5000$/m);
}

/** Lists the files with their owners, modes and digests, except for the empty lock file. */
const dataDigest = "find /var/lib/etcd -type f ! -name lock -printf '%p %u %m ' -exec sha256sum {} ';' | sort";

/** Attaches a file as /dev/nvme1n1 of the host $1. The loop device is released when the sandbox closes. */
const attachDisk = `
truncate --size 4G "$1/../disk"
device=$(losetup --find --show "$1/../disk")
exec 3< "$device"
losetup --detach "$device"
cp -a "$device" "$1/dev/"
ln -s "$device" "$1/dev/nvme1n1"
sleep infinity >&- 2>&- &`;

/** Starts n2 and n3, which stand for the page's other hosts. */
const startPeers = `
for i in 2 3; do
  etcd --name n$i --listen-client-urls http://10.0.0.$i:2379 --advertise-client-urls http://10.0.0.$i:2379 \\
    --listen-peer-urls http://10.0.0.$i:2380 --initial-advertise-peer-urls http://10.0.0.$i:2380 \\
    --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380 &> n$i.log &
done`;

describe("the Debian package", { skip }, () => {
  test("sets up a member, and keeps its data through an upgrade, a removal and a purge", async (t) => {
    const { sandbox, root, shell } = await bootHost(t, "bookworm");
    await sandbox.shell(`for i in 1 2 3; do ip address add 10.0.0.$i/32 dev lo; done\n${attachDisk}`, root);
    await shell(install!);
    assert.equal(await shell("stat -c '%U %a' /var/lib/etcd; pgrep -x etcd || echo stopped"), "etcd 700\nstopped\n");
    await shell(prepareDisk!);
    assert.match(await shell(`${checkDisk!.trim().replace("1m", "2s -w json")} 2>&1 || true`), /"verdict"/);
    await shell(`${startPeers}\n${start}`);
    const report = await shell(testCluster!.replace("etcd-bench", "$& --quick --only put-200"));
    assert.match(report, /^put, 200\/s offered +\d+/m);
    await shell("etcdctl put kept value");
    const servicePid = (): Promise<string> => shell("pgrep -x -u etcd etcd");
    const pid = (await servicePid()).trim();
    for (const name of ["AUTO_MAINTENANCE", "CONTAIN_GROWTH"])
      assert.ok((await shell(`cat /proc/${pid}/environ`)).includes(`ETCD_${name}=true\0`), name);

    const [installNext = "", ...restart] = upgrade!.split("\n");
    await shell(`dpkg-deb --raw-extract ${basename(await releaseArtifact("deb"))} next
      sed -i 's/^Version: .*/Version: 99/' next/DEBIAN/control
      dpkg-deb -Znone --build next ${installNext.split(" ").at(-1)}
      ${installNext}`);
    assert.equal((await servicePid()).trim(), pid, "an upgrade does not restart the member");
    await shell(restart.join("\n"));
    assert.notEqual((await servicePid()).trim(), pid);

    await shell("apt-get remove --yes etcd-ts");
    await assert.rejects(servicePid());
    const data = await shell(dataDigest);
    assert.match(data, /default\/member\/snap\/db etcd /);
    await shell("apt-get purge --yes etcd-ts; test ! -e /etc/default/etcd");
    assert.equal(await shell(`find /etc/systemd -name 'etcd*'; ${dataDigest}`), data);
    await shell(install! + start!);
    assert.equal(await shell("etcdctl get kept --print-value-only"), "value\n");
  });

  test("has no lintian errors", async (t) => {
    const { shell } = await bootHost(t, "bookworm");
    assert.doesNotMatch(await shell("lintian --allow-root --fail-on error *.deb"), /^E:|unused-override/m);
  });

  test("keeps needrestart from restarting the member", async (t) => {
    const { shell } = await bootHost(t, "bookworm");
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
