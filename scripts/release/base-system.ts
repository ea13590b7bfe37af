/**
 * Builds the part of the image's file system that is not etcd-ts, from Debian packages: the C and C++ libraries,
 * BusyBox as the shell, and CA certificates. The packages are only unpacked, so this needs neither root nor emulation.
 */
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import type { Architecture } from "./architectures.js";
import type { Component } from "./components.js";
import { run, sha256, writeFile } from "./host.js";
import type { Release } from "./release.js";

/** gcc-14-base has the license of the two GCC libraries, and base-files identifies the system to scanners. */
const packages = ["base-files", "busybox", "ca-certificates", "gcc-14-base", "libc6", "libgcc-s1", "libstdc++6"];

/** The BusyBox commands in the PATH: those that start scripts commonly use, and `tar` for `kubectl cp`. */
const shellCommands = `[ awk basename cat chmod chown cp cut date df dirname du echo env false find grep gzip head
  hostname id kill ln ls mkdir mktemp mv nslookup pidof printf ps readlink rm rmdir sed seq sh sleep sort stat stty sync
  tail tar tee test timeout touch tr true uname uniq wc wget xargs`.split(/\s+/);

/** Downloads the packages with private package lists, so that the host's own are neither used nor changed. */
async function download(release: Release, architecture: Architecture): Promise<string[]> {
  const directory = release.stagingDirectory(`apt-${architecture.name}`);
  mkdirSync(join(directory, "lists", "partial"), { recursive: true });
  const settings = {
    "APT::Architecture": architecture.name,
    "APT::Architectures": architecture.name,
    "APT::Sandbox::User": "root",
    "APT::Update::Error-Mode": "any",
    "Acquire::Languages": "none",
    "Dir::Cache": directory,
    "Dir::Etc::SourceList": release.options.aptSources,
    "Dir::Etc::SourceParts": "-",
    "Dir::State::Lists": join(directory, "lists"),
    "Dir::State::status": "/dev/null",
  };
  const options = Object.entries(settings).flatMap(([name, value]) => ["-o", `${name}=${value}`]);
  await run("apt-get", [...options, "update"], { cwd: directory });
  await run("apt-get", [...options, "download", ...packages], { cwd: directory });
  const names = readdirSync(directory).filter((name) => name.endsWith(".deb"));
  return names.sort().map((name) => join(directory, name));
}

/** Records an unpacked package where vulnerability scanners look in images without dpkg. */
async function register(file: string, rootfs: string): Promise<Component> {
  const control = await run("dpkg-deb", ["--field", file]);
  const [name, version] = [/^Package: (.+)$/m.exec(control)![1]!, /^Version: (.+)$/m.exec(control)![1]!];
  writeFile(join(rootfs, "var/lib/dpkg/status.d", name), control);
  const licenseTexts = [readFileSync(join(rootfs, "usr/share/doc", name, "copyright"), "utf8")];
  return { type: "deb/debian", name, version, sha256: sha256(readFileSync(file)), licenseTexts };
}

/** Does what the installation scripts of the packages would do. */
function configure(rootfs: string): void {
  const authorities = join(rootfs, "usr/share/ca-certificates/mozilla");
  const names = readdirSync(authorities).sort();
  const certificates = names.map((name) => `${readFileSync(join(authorities, name), "utf8").trim()}\n`);
  writeFile(join(rootfs, "etc/ssl/certs/ca-certificates.crt"), certificates.join(""));
  for (const name of shellCommands) symlinkSync("busybox", join(rootfs, "usr/bin", name));
  writeFile(join(rootfs, "etc/passwd"), "root:x:0:0::/root:/bin/sh\nnonroot:x:65532:65532::/var/lib/etcd:/bin/sh\n");
  writeFile(join(rootfs, "etc/group"), "root:x:0:\nnonroot:x:65532:\n");
  writeFile(join(rootfs, "etc/nsswitch.conf"), "hosts: files dns\n");
  // These modes are lost when a user other than root unpacks the packages.
  for (const path of ["tmp", "var/tmp", "var/lock"]) chmodSync(join(rootfs, path), 0o1777);
}

/** Fills the empty directory `rootfs`, and returns the packages in it. */
export async function writeBaseSystem(
  release: Release,
  architecture: Architecture,
  rootfs: string,
): Promise<Component[]> {
  const files = await download(release, architecture);
  for (const file of files) await run("dpkg-deb", ["--extract", file, rootfs]);
  const components = await Promise.all(files.map((file) => register(file, rootfs)));
  configure(rootfs);
  const unused = [`usr/lib/${architecture.cpu}-linux-gnu/gconv`, "usr/share/ca-certificates", "usr/share/man"];
  for (const path of [...unused, "usr/share/doc"]) rmSync(join(rootfs, path), { recursive: true });
  return components;
}
