/** The architectures of a release. All run Linux with glibc. */
import { root, run } from "./host.js";

export interface Architecture {
  /** The name that etcd, Debian and OCI images use. */
  readonly name: string;
  /** The name that Node.js and npm use. */
  readonly nodeName: string;
  /** The name that Rust, GCC and QEMU use. */
  readonly cpu: string;
  /** The name of conda-forge's platform. */
  readonly condaName: string;
}

export const architectures: readonly Architecture[] = [
  { name: "amd64", nodeName: "x64", cpu: "x86_64", condaName: "linux-64" },
  { name: "arm64", nodeName: "arm64", cpu: "aarch64", condaName: "linux-aarch64" },
];

export const isHost = ({ nodeName }: Architecture): boolean => nodeName === process.arch;

export const rustTarget = ({ cpu }: Architecture): string => `${cpu}-unknown-linux-gnu`;

/** Runs a program of this architecture in an empty environment, under QEMU if necessary, and returns its output. */
export function runOn(
  architecture: Architecture,
  program: string,
  args: readonly string[],
  cwd = root,
): Promise<string> {
  const { cpu } = architecture;
  const env = { PATH: process.env["PATH"] };
  if (isHost(architecture)) return run(program, args, { env, cwd });
  return run(`qemu-${cpu}`, ["-L", `/usr/${cpu}-linux-gnu`, program, ...args], { env, cwd });
}
