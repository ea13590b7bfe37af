/** Creates tar files that depend only on the names, modes and contents of the files. Requires GNU tar. */
import { createReadStream, createWriteStream, readdirSync } from "node:fs";
import { pipeline } from "node:stream/promises";
import { createGzip } from "node:zlib";
import { run } from "./host.js";

/** Writes the contents of `directory` to the file `output`. All entries belong to root and have the given time. */
export async function writeTar(directory: string, output: string, time: Date): Promise<void> {
  const fixed = ["--format=gnu", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"];
  const mtime = `--mtime=@${time.getTime() / 1000}`;
  const names = readdirSync(directory).sort();
  await run("tar", ["--create", "--file", output, ...fixed, mtime, "--directory", directory, ...names]);
}

/** Compresses a file. The header has neither a name nor a time. */
export function gzipFile(input: string, output: string): Promise<void> {
  const bufferBytes = 1 << 20;
  const source = createReadStream(input, { highWaterMark: bufferBytes });
  return pipeline(source, createGzip({ chunkSize: bufferBytes }), createWriteStream(output));
}
