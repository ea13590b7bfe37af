/**
 * The entry point of every thread of a single-file program. It makes the embedded files visible to Node.js as a
 * read-only directory tree, and then runs the script that its first argument names. The launcher (native/launcher)
 * prepends the definition of `payload`.
 *
 * `node --require` would be simpler, but it fails if the working directory has an unreadable or invalid package.json.
 *
 * Only what etcd-ts and its packages need is supported: `require`, and the four functions of node:fs that are replaced
 * below. A package is a directory of node_modules/ with an index.js (see javascript.ts).
 */
import type * as Fs from "node:fs";
import type { WorkerOptions } from "node:worker_threads";

declare const payload: {
  readonly root: string;
  /** The program file. */
  readonly fd: number;
  /** The memory file from which Node.js has read its startup snapshot, or -1. */
  readonly snapshotFd: number;
  /** `copyFd` is an initially empty memory file for an addon or a program, and -1 for other files. */
  readonly files: readonly (readonly [path: string, offset: number, bytes: number, copyFd: number])[];
};

interface CommonJsModule {
  readonly filename: string | null;
  exports: unknown;
  _compile(source: string, filename: string, format: "commonjs"): void;
}

/** The parts of Node's CommonJS loader that tools such as Yarn also replace. */
interface CommonJsLoader {
  _resolveFilename(request: string, parent: CommonJsModule | null | undefined, ...rest: unknown[]): string;
  readonly _extensions: Record<string, (module: CommonJsModule, filename: string) => void>;
}

// An import would yield a copy of each module's exports, in which nothing can be replaced.
const fs = process.getBuiltinModule("node:fs");
const { dirname, resolve } = process.getBuiltinModule("node:path");
const modules = process.getBuiltinModule("node:module");
const threads = process.getBuiltinModule("node:worker_threads");
const loader = modules as unknown as CommonJsLoader;

const copyChunkBytes = 256 * 1024;
const prefix = `${payload.root}/`;
const files = new Map(payload.files.map(([path, offset, bytes, copyFd]) => [prefix + path, { offset, bytes, copyFd }]));

const isEmbedded = (path: unknown): path is string => typeof path === "string" && path.startsWith(prefix);

function entryOf(path: string): { offset: number; bytes: number; copyFd: number } {
  const entry = files.get(path);
  if (entry !== undefined) return entry;
  throw Object.assign(new Error(`ENOENT: no such file or directory, open '${path}'`), { code: "ENOENT" });
}

function readInto(buffer: Buffer, offset: number): Buffer {
  for (let done = 0; done < buffer.length;) {
    const count = fs.readSync(payload.fd, buffer, done, buffer.length - done, offset + done);
    if (count === 0) throw new Error("the program file is truncated");
    done += count;
  }
  return buffer;
}

function read(path: string, options?: BufferEncoding | Fs.ObjectEncodingOptions): Buffer | string {
  const { offset, bytes } = entryOf(path);
  const content = readInto(Buffer.allocUnsafeSlow(bytes), offset);
  const encoding = typeof options === "string" ? options : options?.encoding;
  return encoding ? content.toString(encoding) : content;
}

function list(directory: string, options?: { recursive?: boolean }): string[] {
  const below = [...files.keys()].filter((path) => path.startsWith(`${directory}/`));
  const names = below.map((path) => path.slice(directory.length + 1));
  return options?.recursive ? names : [...new Set(names.map((name) => name.split("/")[0]!))];
}

/**
 * Returns a path from which the kernel can map an addon or a program. Threads that copy a file concurrently write the
 * same bytes to the same positions, and the copy reaches its full size only when one of them has finished.
 */
function nativePath(path: string): string {
  const { offset, bytes, copyFd } = entryOf(path);
  if (copyFd < 0) return path;
  const chunk = Buffer.allocUnsafeSlow(copyChunkBytes);
  for (let done = fs.fstatSync(copyFd).size; done < bytes;) {
    const part = readInto(chunk.subarray(0, bytes - done), offset + done);
    done += fs.writeSync(copyFd, part, 0, part.length, done);
  }
  return `/proc/self/fd/${copyFd}`;
}

/** Replaces a function of node:fs for paths inside the program. */
function intercept(name: keyof typeof Fs, embedded: (path: string, options: never) => unknown): void {
  const original = fs[name] as (path: unknown, options?: unknown) => unknown;
  const replacement = (path: unknown, options: never): unknown =>
    isEmbedded(path) ? embedded(path, options) : original(path, options);
  Object.assign(fs, { [name]: Object.assign(replacement, original) });
}

intercept("readFileSync", read);
intercept("readdirSync", list);
intercept("existsSync", (path) => files.has(path));
intercept("realpathSync", nativePath);

/** Embedded code never loads a module from the host, even if the program lacks it. */
const resolveOnHost = loader._resolveFilename.bind(loader);
loader._resolveFilename = (request, parent, ...rest) => {
  const from = parent?.filename;
  if (modules.isBuiltin(request) || !(isEmbedded(request) || isEmbedded(from)))
    return resolveOnHost(request, parent, ...rest);
  const path = /^[./]/.test(request) ? resolve(dirname(from ?? "/"), request) : `${prefix}node_modules/${request}`;
  const found = ["", ".js", "/index.js", "/dist/index.js"]
    .map((suffix) => path + suffix)
    .find((each) => files.has(each));
  if (found !== undefined) return found;
  throw Object.assign(new Error(`Cannot find module '${request}'`), { code: "MODULE_NOT_FOUND" });
};

function interceptLoading(extension: string, load: (module: CommonJsModule, filename: string) => void): void {
  const original = loader._extensions[extension]!;
  loader._extensions[extension] = (module, filename) => (isEmbedded(filename) ? load : original)(module, filename);
}

interceptLoading(".js", (module, filename) => module._compile(fs.readFileSync(filename, "utf8"), filename, "commonjs"));
interceptLoading(".node", (module, filename) => {
  try {
    process.dlopen(module, nativePath(filename));
  } catch (error) {
    // Release the memory of an addon that cannot be used, such as uWebSockets.js with an older glibc.
    fs.ftruncateSync(entryOf(filename).copyFd);
    throw error;
  }
});

if (threads.isMainThread && payload.snapshotFd >= 0) fs.closeSync(payload.snapshotFd);

// Child processes run this same program, even if its file has been replaced, and the launcher gives them their flags.
// If the program has a file capability, a child may not read its parent's directory in /proc, but only its own.
process.execPath = "/proc/self/exe";

// The command sees the name under which the user ran it, in place of the two scripts.
const [thisScript = "", script = ""] = process.argv.splice(1, 2, process.argv0);

/** Starts each thread at this script. */
class Worker extends threads.Worker {
  constructor(file: string | URL, options: WorkerOptions = {}) {
    super(thisScript, { ...options, argv: [file instanceof URL ? file.pathname : file] });
  }
}
Object.assign(threads, { Worker });

// Any other script would run with the file capabilities of the program.
if (!isEmbedded(resolve(script))) throw new Error(`${script} is not part of this program`);
modules.runMain(script);
