/**
 * Minimal Debian hosts on one network, inside a sandbox. Each has its own root file system, namespaces and systemd,
 * which starts only the journal and what a test asks for. Kernel settings are read-only, and a host sees no control
 * groups except a private child of the test's own.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { until, type Sandbox } from "../../support/index.js";
import { bootstrapDebian, openSandbox } from "./harness.js";

/** Returns a cached system with package lists, and with Debian's etcd packages downloaded but not installed. */
export function debianSystem(suite: string, ...packages: string[]): Promise<string> {
  return bootstrapDebian(["systemd", ...packages].join("-"), suite, [
    "--variant=apt",
    `--include=${["adduser", "ca-certificates", "e2fsprogs", "mount", "procps", "systemd", ...packages].join()}`,
    "--skip=cleanup/apt",
    '--customize-hook=chroot "$1" apt-get install --yes --download-only etcd-server etcd-client',
  ]);
}

/** Prepares host number $2 in the directory $1, from the system $3. The loop device is released with the sandbox. */
const assemble = `
mkdir -p "$1"/{root,upper,work,cgroup,../backup}
cd "$1"
mount -t overlay overlay -o "lowerdir=$3,upperdir=upper,workdir=work" root
mount -t tmpfs -o mode=755 tmpfs root/dev
cp -a /dev/{null,zero,full,random,urandom,tty} root/dev/
ln -s pts/ptmx root/dev/ptmx
mount --bind --mkdir ../backup root/mnt/backup
echo host$2 > root/etc/hostname
echo 127.0.0.1 localhost host$2 > root/etc/hosts
rm -rf root/{etc,usr/lib}/systemd/system/*.target.wants
tr -d - < /proc/sys/kernel/random/uuid > root/etc/machine-id

truncate --size 8G disk
device=$(losetup --find --show disk)
exec 3< "$device"
losetup --detach "$device"
cp -a "$device" root/dev/
ln -s "$device" root/dev/nvme1n1
sleep infinity >&- 2>&- &

ip netns add host$2
ip link add port$2 up master switch type veth peer name eth0 netns host$2
ip -n host$2 address add 10.0.0.$2/24 dev eth0
ip -n host$2 link set eth0 up`;

/** Runs systemd on host number $2 in the directory $1, in the control group $3. */
const boot = `
cd "$1"
mount --bind "$3" cgroup
mount -o remount,bind,rw cgroup
echo $$ > cgroup/cgroup.procs
exec nsenter --net=/run/netns/host$2 unshare --mount --ipc --uts --cgroup --pid --fork bash -ec '
  read -r pid _ < /proc/self/stat
  mount -t proc proc root/proc
  mount --bind -o ro root/proc/sys root/proc/sys
  mount -t sysfs -o ro sysfs root/sys
  mount --bind cgroup root/sys/fs/cgroup
  cd root
  pivot_root . media
  umount --lazy /media
  echo $pid
  exec env -i container=test setpriv --bounding-set=-sys_boot,-sys_module,-sys_rawio,-sys_time,-syslog,-audit_control \\
    /usr/lib/systemd/systemd --unit=systemd-journald.service'`;

export interface DebianHost {
  /** The host's root directory, as the sandbox sees it. */
  readonly root: string;
  /** Runs commands in a login shell of root, and returns their output. Throws if one fails. */
  readonly shell: (...commands: readonly string[]) => Promise<string>;
}

function createControlGroup(): string {
  const mountPoint = execFileSync("findmnt", ["-fn", "-t", "cgroup2", "-o", "TARGET"], { encoding: "utf8" }).trim();
  const own = /^0::(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8"))![1]!;
  return mkdtempSync(join(mountPoint, own, "etcd-ts-test-"));
}

/**
 * Boots `count` hosts for the duration of the test, at 10.0.0.1 and up. Each has `files` in root's home directory, an
 * empty disk /dev/nvme1n1, and the shared volume /mnt/backup.
 */
export async function bootHosts(
  t: TestContext,
  { system, count, files }: { system: string; count: number; files: readonly string[] },
): Promise<{ sandbox: Sandbox; dir: string; hosts: DebianHost[] }> {
  const { sandbox, dir } = await openSandbox(t);
  const groups = createControlGroup();
  t.after(() => void execFileSync("find", [groups, "-type", "d", "-delete"]));
  await sandbox.shell("ip link add switch up type bridge");
  const bootHost = async (number: string): Promise<DebianHost> => {
    const [directory, group] = [join(dir, number), join(groups, number)];
    const root = join(directory, "root");
    mkdirSync(group);
    await sandbox.shell(assemble, directory, number, system);
    await sandbox.shell('cp -t "$@"', join(root, "root"), ...files);
    const init = sandbox.spawn(["bash", "-ec", boot, "bash", directory, number, group]);
    const enter = (): string => `nsenter --all --target ${Number.parseInt(init.stdout, 10)}`;
    await until(() => {
      assert.equal(init.child.exitCode, null, init.stderr);
      return init.stdout !== "" && sandbox.succeeds(`${enter()} systemctl is-active systemd-journald`);
    }, "systemd has started");
    const login = `${enter()} env -i HOME=/root DEBIAN_FRONTEND=noninteractive bash --login -c "$1"`;
    return { root, shell: (...commands) => sandbox.shell(login, ["cd; set -e -o pipefail", ...commands].join("\n")) };
  };
  const hosts: DebianHost[] = [];
  for (let number = 1; number <= count; number++) hosts.push(await bootHost(String(number)));
  return { sandbox, dir, hosts };
}
