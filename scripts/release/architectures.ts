/** The architectures of a release, and the tools that build for them. All run Linux with glibc. */
import { run } from "./host.js";

export interface Architecture {
  /** The name that etcd, Debian and OCI images use. */
  readonly name: string;
  /** The name that Node.js and npm use. */
  readonly nodeName: string;
  /** The name that Rust, GCC and QEMU use. */
  readonly cpu: string;
}

export const architectures: readonly Architecture[] = [
  { name: "amd64", nodeName: "x64", cpu: "x86_64" },
  { name: "arm64", nodeName: "arm64", cpu: "aarch64" },
];

export const isHost = ({ nodeName }: Architecture): boolean => nodeName === process.arch;

export const rustTarget = ({ cpu }: Architecture): string => `${cpu}-unknown-linux-gnu`;

/** Returns the name of `gcc` or of one of the binutils. For cross-compiling, these are the names in Debian. */
export const gnuTool = (architecture: Architecture, name: string): string =>
  isHost(architecture) ? name : `${architecture.cpu}-linux-gnu-${name}`;

/** Runs a program of this architecture in an empty environment, under QEMU if necessary, and returns its output. */
export function runOn(architecture: Architecture, program: string, args: readonly string[]): Promise<string> {
  const { cpu } = architecture;
  const env = { PATH: process.env["PATH"] };
  if (isHost(architecture)) return run(program, args, { env });
  return run(`qemu-${cpu}`, ["-L", `/usr/${cpu}-linux-gnu`, program, ...args], { env });
}
