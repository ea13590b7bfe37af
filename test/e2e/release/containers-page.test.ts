/** Follows "Run a container" in docs/installation.md, with Podman as `docker`, which also tests the Dockerfile. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { debianPrograms, releaseArtifact } from "../../support/index.js";
import { commandsOf, longSkip, openSandbox, writeRootlessRunc } from "./harness.js";

/** Podman's configuration for a sandbox, which has neither writable cgroups nor systemd. */
const configFiles = (runc: string): Record<string, string> => ({
  "containers.conf": `[containers]
cgroups = "disabled"
default_ulimits = []
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
lock_type = "file"
runtime = "runc"
runtime_supports_nocgroup = ["runc"]
runtimes = { runc = ["${runc}"] }
`,
  "storage.conf": '[storage]\ndriver = "overlay"\nrunroot = "/run/containers"\ngraphroot = "/var/lib/containers"\n',
  "policy.json": '{ "default": [{ "type": "insecureAcceptAnything" }] }',
});

/** Podman runs itself with an empty environment, so its libraries are registered in the private /etc. */
const isolate = `
mkdir "$1"/{lib,etc-work}
mount --bind "$1/lib" /var/lib
mount -t tmpfs tmpfs /dev/shm
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$1/etc,workdir=$1/etc-work" /etc
mount -t tmpfs tmpfs /var/cache
echo "$LD_LIBRARY_PATH" | tr : '\\n' > /etc/ld.so.conf.d/podman.conf
ldconfig -X`;

test("the page's commands load, run and build the image", { skip: longSkip() }, async (t) => {
  const { sandbox, dir } = await openSandbox(t);
  Object.assign(sandbox.env, await debianPrograms("podman"), { BUILDAH_ISOLATION: "chroot", HOME: dir });
  mkdirSync(join(dir, "etc", "containers"), { recursive: true });
  for (const [name, text] of Object.entries(configFiles(await writeRootlessRunc(dir))))
    writeFileSync(join(dir, "etc", "containers", name), text);
  await sandbox.shell(isolate, dir);
  const shell = (directory: string, script: string): Promise<string> =>
    sandbox.shell(`docker() { podman "$@"; }\ncd "$1"\n${script}`, directory);
  const headings = ["Load the image", "Run a member", "Run the tools", "Build your own image"];
  const [load, runMember, convert, build] = await commandsOf("installation.md", 4, ...headings);

  await shell(dirname(await releaseArtifact("image")), load!);
  assert.match(await shell(dir, runMember!), /^OK$/m);
  await shell(dir, convert!);
  assert.match(
    await shell(dir, "ls /var/lib/containers/volumes/etcd-data/_data/data/member/snap"),
    /original-etcd-ts-/,
  );

  // The release's image without etcd-ts stands in for Debian's, so that the test needs no registry.
  const base = "FROM localhost/etcd-ts/etcd:3.7.5-100\nRUN rm -r /usr/local/bin /var/etcd /usr/share/doc/etcd-ts";
  await shell(dir, `mkdir base; echo '${base}' > base/Dockerfile; docker build --tag debian:trixie-slim base`);
  await shell(dirname(await releaseArtifact("archive")), build!);
  const output = await shell(
    dir,
    `docker run --detach --name own --network host --read-only --user 1001 --volume own:/var/lib/etcd etcd-ts/etcd
    until docker exec own etcdctl put k v; do test "$(docker inspect -f '{{.State.Running}}' own)" = true; done
    docker exec own etcdutl version`,
  );
  assert.match(output, /^OK\netcdutl version: 3\.7/m);
});
