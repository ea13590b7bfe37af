/**
 * Runs the release's image under runc in a sandbox, as strictly as a pod can: with a read-only root, as an arbitrary
 * user and without capabilities. umoci unpacks the image, which checks it independently of the code that built it.
 *
 * const sandbox = await Sandbox.open();
 * const image = await unpackImage(await releaseArtifact("image"), join(dir, "image"));
 * const container = await Container.start(sandbox, image, { mounts: [{ source, destination: "/var/lib/etcd" }] });
 * const { status, stdout } = await container.exec(["etcdctl", "endpoint", "health"]);
 */
import { execFile } from "node:child_process";
import { chmod, mkdir, mkdtemp, readFile, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { promisify } from "node:util";
import { debianPrograms } from "./debian-cache.js";
import type { CommandResult, Sandbox, SandboxProcess } from "./sandbox.js";
import { until } from "./until.js";

const run = promisify(execFile);

/** The user and group of a container, unless its options name another. Its volumes must be writable by it. */
export const containerUid = 1001;

/** The parts of an OCI runtime configuration that are changed here. */
interface RuntimeConfig {
  readonly process: { readonly args: readonly string[]; readonly env: readonly string[]; readonly cwd: string };
  readonly mounts: readonly { readonly type: string }[];
}

export interface Image {
  /** The directory with the image's files in rootfs/, and its OCI layout in layout/. */
  readonly directory: string;
  readonly config: RuntimeConfig;
}

export interface ContainerMount {
  /** A file or directory. Without one, the mount is an empty tmpfs with noexec. */
  readonly source?: string;
  readonly destination: string;
  readonly isReadOnly?: boolean;
}

export interface ContainerOptions {
  /** Replaces the image's command. */
  readonly command?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly mounts?: readonly ContainerMount[];
  readonly uid?: number;
  readonly hostname?: string;
  /** A network namespace of the sandbox, such as /run/netns/pod-0. The default is the sandbox's own. */
  readonly networkNamespace?: string;
}

/** Unpacks an image's tar file into the new directory `directory`. Any number of containers can share it. */
export async function unpackImage(file: string, directory: string): Promise<Image> {
  const [layout, bundle] = [join(directory, "layout"), join(directory, "bundle")];
  await mkdir(layout, { recursive: true });
  await run("tar", ["--extract", "--file", file, "--directory", layout]);
  const env = { ...process.env, ...(await debianPrograms("umoci")) };
  const tag = (await run("umoci", ["list", "--layout", layout], { env })).stdout.trim();
  await run("umoci", ["unpack", "--image", `${layout}:${tag}`, bundle], { env });
  await run("mv", [join(bundle, "rootfs"), directory]);
  await chmod(join(directory, "rootfs"), 0o755);
  return { directory, config: JSON.parse(await readFile(join(bundle, "config.json"), "utf8")) as RuntimeConfig };
}

function runtimeMount({ source, destination, isReadOnly }: ContainerMount): object {
  if (source === undefined) return { type: "tmpfs", source: "tmpfs", destination, options: ["noexec", "mode=1777"] };
  return { type: "bind", source, destination, options: ["rbind", isReadOnly ? "ro" : "rw"] };
}

function runtimeConfig({ directory, config }: Image, options: ContainerOptions): object {
  const { command = config.process.args, env = {}, mounts = [], uid = containerUid, networkNamespace } = options;
  const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`);
  const network = networkNamespace === undefined ? [] : [{ type: "network", path: networkNamespace }];
  return {
    ociVersion: "1.0.2",
    root: { path: join(directory, "rootfs"), readonly: true },
    hostname: options.hostname ?? "container",
    process: {
      args: command,
      env: [...config.process.env, ...variables],
      cwd: config.process.cwd,
      user: { uid, gid: uid },
      capabilities: {},
      noNewPrivileges: true,
    },
    mounts: [...config.mounts.filter(({ type }) => !type.startsWith("cgroup")), ...mounts.map(runtimeMount)],
    linux: { namespaces: [...["pid", "mount", "ipc", "uts"].map((type) => ({ type })), ...network] },
  };
}

export class Container {
  /** The runc process. Its output and exit status are those of the container's PID 1. */
  readonly process: SandboxProcess;
  readonly #runc: (...args: string[]) => SandboxProcess;
  readonly #id: string;

  private constructor(runc: (...args: string[]) => SandboxProcess, bundle: string) {
    this.#runc = runc;
    this.#id = basename(bundle);
    this.process = runc("run", "--bundle", bundle, this.#id);
  }

  /** Resolves when the container's command has started, or has already exited. Closing the sandbox kills it. */
  static async start(sandbox: Sandbox, image: Image, options: ContainerOptions = {}): Promise<Container> {
    const bundle = await mkdtemp(join(image.directory, "container-"));
    await writeFile(join(bundle, "config.json"), JSON.stringify(runtimeConfig(image, options)));
    const variables = Object.entries(await debianPrograms("runc")).map((pair) => pair.join("="));
    // In rootless mode, runc accepts that it cannot create a cgroup.
    const runc = ["env", ...variables, "runc", "--rootless=true", "--root=/run/runc"];
    const container = new Container((...args) => sandbox.spawn([...runc, ...args]), bundle);
    const isRunning = async (): Promise<boolean> =>
      (await container.#runc("state", container.#id).exited).stdout.includes('"status": "running"');
    await until(async () => container.process.child.exitCode !== null || (await isRunning()), "the container starts");
    return container;
  }

  /** Runs a program in the container, like `kubectl exec`. */
  exec(command: readonly string[]): Promise<CommandResult> {
    return this.#runc("exec", this.#id, ...command).exited;
  }

  /** Sends a signal to PID 1. */
  async signal(signal: NodeJS.Signals): Promise<void> {
    await this.#runc("kill", this.#id, signal).exited;
  }

  /** Sends a signal to PID 1, and waits until the container has exited. */
  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<CommandResult> {
    await this.signal(signal);
    return this.process.exited;
  }
}
