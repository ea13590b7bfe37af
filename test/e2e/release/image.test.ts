/** Tests the release's container image under runc. */
import assert from "node:assert/strict";
import { chownSync, mkdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import {
  Container,
  containerUid,
  packageRoot,
  releaseArtifact,
  Sandbox,
  temporaryDir,
  unpackImage,
  until,
  type ContainerOptions,
  type Image,
  type TemporaryDir,
} from "../../support/index.js";
import { embeddedFiles, longSkip, sha256 } from "./harness.js";

let dir: TemporaryDir;
let sandbox: Sandbox;
let file: string;
let image: Image;

function readBlob<T>({ digest }: { digest: string }): T {
  return JSON.parse(readFileSync(join(image.directory, "layout", "blobs", digest.replace(":", "/")), "utf8")) as T;
}

async function output(container: Container, script: string): Promise<string> {
  const { status, stdout, stderr } = await container.exec(["/bin/sh", "-ec", script]);
  assert.equal(status, 0, `${script}: ${stderr}`);
  return stdout;
}

/** Starts the image's own command on the volume `name`, and waits until the member serves. */
async function startMember(name: string, options: ContainerOptions = {}): Promise<Container> {
  const source = join(dir.path, name);
  mkdirSync(source, { recursive: true });
  chownSync(source, options.uid ?? containerUid, 0);
  const mounts = [{ source, destination: "/var/lib/etcd" }];
  const container = await Container.start(sandbox, image, { mounts, ...options });
  const { process } = container;
  await until(
    () => process.stderr.includes("ready to serve client requests") || process.child.exitCode !== null,
    () => process.stderr,
  );
  assert.equal(process.child.exitCode, null, process.stderr);
  return container;
}

/** Returns the SBOM names in the rows of SECURITY.md's table of binaries that state an origin and a pin. */
function documentedBinaries(): string[] {
  const [section] = /^## Third-party binaries$[^]*?^## /m.exec(readFileSync(join(packageRoot, "SECURITY.md"), "utf8"))!;
  const rows = section.split("\n").map((line) => line.split("|").map((cell) => cell.trim()));
  return rows.flatMap(([, , names, origin, pin]) => (origin && pin && names!.match(/(?<=`)[^`, ]+(?=`)/g)) || []);
}

describe("the image", { skip: longSkip() }, () => {
  before(async () => {
    [dir, sandbox, file] = [await temporaryDir(), await Sandbox.open(), await releaseArtifact("image")];
    image = await unpackImage(file, join(dir.path, "image"));
  });

  after(async () => {
    await sandbox.close();
    await dir.remove();
  });

  test("has etcd's command and ports, a tag that kubeadm accepts, and at most 80 MB", () => {
    type Index = { manifests: [{ digest: string; annotations: Record<string, string> }] };
    const [manifest] = (JSON.parse(readFileSync(join(image.directory, "layout/index.json"), "utf8")) as Index)
      .manifests;
    assert.match(manifest.annotations["io.containerd.image.name"]!, /\/etcd:3\.7\.\d+-[1-9]\d*$/);
    const configBlob = readBlob<{ config: { digest: string } }>(manifest).config;
    const { config } = readBlob<{ config: Record<string, unknown> }>(configBlob);
    assert.deepEqual([config["Entrypoint"], config["Cmd"]], [undefined, ["/usr/local/bin/etcd"]]);
    assert.deepEqual(config["ExposedPorts"], { "2379/tcp": {}, "2380/tcp": {} });
    assert.ok(statSync(file).size <= 80_000_000);
  });

  test("serves as PID 1, read-only, as any user and without capabilities, and keeps its data", async () => {
    const first = await startMember("data", { uid: 1_000_620_000 });
    assert.match(await output(first, "cat /proc/1/status"), /^Name:\tetcd\n[^]*^Uid:\t1000620000[^]*^CapBnd:\t0+$/m);
    assert.match((await first.exec(["touch", "/tmp/file"])).stderr, /Read-only file system/);
    await output(first, "etcdctl put k v; etcdctl defrag; etcdctl snapshot save s.db; etcdutl snapshot status s.db");
    assert.equal((await first.stop("SIGKILL")).status, 137);

    const second = await startMember("data", { uid: 1_000_620_000 });
    assert.equal(await output(second, "/usr/local/bin/etcdctl get k"), "k\nv\n");
    assert.equal((await second.stop()).status, 0);
  });

  test("serves HTTP with uWebSockets.js, or with Node's server on request", async () => {
    for (const usesNode of [false, true]) {
      const container = await startMember("http", { env: { ETCD_NODE_HTTP_SERVER: String(usesNode) } });
      assert.match(await output(container, "wget -qO- http://127.0.0.1:2379/debug/vars"), /"cmdline"/);
      assert.equal(/uws_linux/.test(await output(container, "cat /proc/1/maps")), !usesNode);
      await container.stop();
    }
  });

  test("has exactly the third-party binaries that SECURITY.md lists", () => {
    type Component = { name: string; purl: string; hashes?: [{ content: string }] };
    const sbom = readFileSync(join(image.directory, "rootfs/usr/share/doc/etcd-ts/sbom.cdx.json"), "utf8");
    const { components } = JSON.parse(sbom) as { components: Component[] };
    // A file that is included as it is has a digest. The libraries that a toolchain links in are generic packages.
    const prebuilt = components.filter(({ purl, hashes }) => hashes !== undefined || purl.startsWith("pkg:generic/"));
    assert.deepEqual(documentedBinaries().sort(), prebuilt.map(({ name }) => name).sort());

    const digests = prebuilt.map(({ hashes }) => hashes?.[0].content);
    const others = [...embeddedFiles(join(image.directory, "rootfs/usr/local/bin/etcd"))]
      .filter(([, content]) => ["\x7fELF", "\0asm"].includes(content.toString("latin1", 0, 4)))
      .filter(([, content]) => !digests.includes(sha256(content)))
      .map(([path]) => path.split(".")[0]);
    assert.deepEqual(others, ["native/addon/etcd-ts-native", "native/addon/lmdb", "native/loadgen/load"]);
  });

  test("has CA certificates, and lists its Debian packages in its SBOM", () => {
    const read = (path: string): string => readFileSync(join(image.directory, "rootfs", path), "utf8");
    assert.ok(read("etc/ssl/certs/ca-certificates.crt").match(/^-----BEGIN CERTIFICATE-----$/gm)!.length > 100);
    assert.match(read("usr/share/doc/etcd-ts/sbom.cdx.json"), /"pkg:deb\/debian\/libc6@/);
    assert.match(read("usr/share/doc/etcd-ts/NOTICE"), /^etcd \(https:/m);
    assert.match(read("usr/share/doc/etcd-ts/THIRD-PARTY-LICENSES.txt"), /^busybox /m);
  });
});
