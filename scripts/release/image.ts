/**
 * Builds the container image, with the paths, command and ports of etcd's. The result is a tar file of an OCI image
 * layout (https://github.com/opencontainers/image-spec), which containerd, Docker, Podman and skopeo can import.
 */
import { chmodSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Architecture } from "./architectures.js";
import { writeBaseSystem } from "./base-system.js";
import { noticesOf } from "./components.js";
import { ReleaseError, sha256, writeFile } from "./host.js";
import { buildPrograms, writeLinkedPrograms, writeNotices } from "./programs.js";
import type { Release } from "./release.js";
import { gzipFile, writeTar } from "./tar.js";

const imageBytesMax = 80_000_000;
const mediaTypePrefix = "application/vnd.oci.image";

/**
 * Returns the image's tag. kubeadm requires a semantic version that is not older than that of the running etcd, so the
 * tag is etcd's version, followed by ours as one number: 3.7.5-100 for 0.1.0.
 */
function tagOf({ etcdVersion, version }: Release): string {
  const number = version.split(".", 3).reduce((sum, part) => 100 * sum + Number.parseInt(part, 10), 0);
  return `${etcdVersion}-${number}`;
}

async function writeFileSystem(release: Release, architecture: Architecture, rootfs: string): Promise<void> {
  const { parts, components } = await buildPrograms(release, architecture);
  const notices = noticesOf(release, [...components, ...(await writeBaseSystem(release, architecture, rootfs))]);
  writeLinkedPrograms(join(rootfs, "usr/local/bin"), parts);
  writeNotices(join(rootfs, "usr/share/doc/etcd-ts"), notices);
  writeFile(release.artifactPath(architecture, "oci.cdx.json"), notices.sbom);
  // Any user may run the image, and Docker gives a new volume the mode of the directory that it covers.
  for (const path of ["var/etcd", "var/lib/etcd"]) {
    mkdirSync(join(rootfs, path));
    chmodSync(join(rootfs, path), 0o1777);
  }
}

function configurationOf(release: Release, architecture: Architecture, layerDigest: string): object {
  const created = release.time.toISOString();
  return {
    created,
    architecture: architecture.name,
    os: "linux",
    config: {
      User: "0",
      Env: ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
      Cmd: ["/usr/local/bin/etcd"],
      WorkingDir: "/var/lib/etcd/",
      ExposedPorts: { "2379/tcp": {}, "2380/tcp": {} },
      Labels: {
        "org.opencontainers.image.title": "etcd-ts",
        "org.opencontainers.image.version": release.version,
        "org.opencontainers.image.revision": release.revision,
      },
    },
    rootfs: { type: "layers", diff_ids: [`sha256:${layerDigest}`] },
    history: [{ created, created_by: "npm run release" }],
  };
}

interface Descriptor {
  readonly mediaType: string;
  readonly digest: string;
  readonly size: number;
}

const blobPath = ({ digest }: Descriptor): string => `blobs/${digest.replace(":", "/")}`;

function addBlob(layout: string, kind: string, content: Buffer | object): Descriptor {
  const bytes = Buffer.isBuffer(content) ? content : Buffer.from(JSON.stringify(content));
  const descriptor = { mediaType: `${mediaTypePrefix}.${kind}`, digest: `sha256:${sha256(bytes)}`, size: bytes.length };
  writeFile(join(layout, blobPath(descriptor)), bytes);
  return descriptor;
}

async function buildImage(release: Release, architecture: Architecture): Promise<void> {
  const rootfs = release.stagingDirectory(`rootfs-${architecture.name}`);
  await writeFileSystem(release, architecture, rootfs);
  await writeTar(rootfs, `${rootfs}.tar`, release.time);
  await gzipFile(`${rootfs}.tar`, `${rootfs}.tar.gz`);

  const layout = release.stagingDirectory(`image-${architecture.name}`);
  const layer = addBlob(layout, "layer.v1.tar+gzip", readFileSync(`${rootfs}.tar.gz`));
  if (layer.size > imageBytesMax) throw new ReleaseError(`the image has ${layer.size} bytes, over ${imageBytesMax}`);
  const layerDigest = sha256(readFileSync(`${rootfs}.tar`));
  const config = addBlob(layout, "config.v1+json", configurationOf(release, architecture, layerDigest));
  const manifest = addBlob(layout, "manifest.v1+json", {
    schemaVersion: 2,
    mediaType: `${mediaTypePrefix}.manifest.v1+json`,
    config,
    layers: [layer],
  });

  const tag = tagOf(release);
  const name = `localhost/etcd-ts/etcd:${tag}`;
  const annotations = { "io.containerd.image.name": name, "org.opencontainers.image.ref.name": tag };
  const platform = { architecture: architecture.name, os: "linux" };
  const files = {
    "oci-layout": { imageLayoutVersion: "1.0.0" },
    "index.json": { schemaVersion: 2, manifests: [{ ...manifest, platform, annotations }] },
    // `docker load` reads this file instead of the index.
    "manifest.json": [{ Config: blobPath(config), RepoTags: [name], Layers: [blobPath(layer)] }],
  };
  for (const [path, content] of Object.entries(files)) writeFile(join(layout, path), JSON.stringify(content));
  await writeTar(layout, release.artifactPath(architecture, "oci.tar"), release.time);
}

export async function buildImages(release: Release): Promise<void> {
  for (const architecture of release.options.architectures) await buildImage(release, architecture);
}
