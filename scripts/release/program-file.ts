/**
 * The format of a single-file program, which native/launcher reads:
 *
 *   launcher     an ELF executable; the kernel ignores everything after it
 *   files        Node.js first, at a page boundary so that it can be mapped, and then all others
 *   index        the default command on one line, then one line per file: "offset size native|data path"
 *   trailer      the offset of the index as a little-endian 64-bit integer, and "etcd-ts1"
 */

export interface EmbeddedFile {
  readonly path: string;
  readonly content: Uint8Array | string;
  /** Whether the file is an addon or a program. It is then copied to a memory file when it is first used. */
  readonly isNative?: boolean;
}

export interface ProgramParts {
  readonly launcher: Uint8Array;
  readonly node: Uint8Array;
  readonly files: readonly EmbeddedFile[];
}

/** The directory in which the files appear at run time. It is `ROOT` in native/launcher/src/payload.rs. */
export const embeddedRoot = "/proc/self/exe";

/** The largest page size of the supported architectures. */
const pageBytesMax = 64 * 1024;

/** Returns a program that runs `defaultCommand`, unless it is invoked under the name of another one in dist/bin. */
export function programFile({ launcher, node, files }: ProgramParts, defaultCommand: string): Buffer {
  let offset = Math.ceil(launcher.length / pageBytesMax) * pageBytesMax;
  const chunks = [launcher, new Uint8Array(offset - launcher.length)];
  let index = `${defaultCommand}\n`;
  const sorted = files.toSorted((a, b) => (a.path < b.path ? -1 : 1));
  for (const { path, content, isNative } of [{ path: "node", content: node }, ...sorted]) {
    const bytes = typeof content === "string" ? Buffer.from(content) : content;
    index += `${offset} ${bytes.length} ${isNative ? "native" : "data"} ${path}\n`;
    chunks.push(bytes);
    offset += bytes.length;
  }
  const indexOffset = Buffer.alloc(8);
  indexOffset.writeBigUInt64LE(BigInt(offset));
  return Buffer.concat([...chunks, Buffer.from(index), indexOffset, Buffer.from("etcd-ts1")]);
}
