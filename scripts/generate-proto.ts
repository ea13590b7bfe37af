/**
 * Generates src/proto/gen/ from the .proto files in src/proto/: interfaces, decoders, encoders and descriptor tables.
 *
 *   node generate-proto.js            writes src/proto/gen/
 *   node generate-proto.js --check    exits with 1 if src/proto/gen/ is out of date
 *
 * protobufjs is used only to parse the .proto files. We generate our own code because each 64-bit field must be a
 * `number` or a `bigint` by choice, out-of-range values must saturate, and the decoders must accept exactly what Go's
 * parser accepts (see src/proto/wire.ts).
 */
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { tmpdir } from "node:os";
import protobuf from "protobufjs";
import { fileCode, indexCode, methodsCode, type Source } from "./proto/files.js";

function parseProtoFiles(dir: string): Source[] {
  const root = new protobuf.Root();
  const names = readdirSync(dir)
    .filter((file) => file.endsWith(".proto"))
    .map((file) => file.slice(0, -".proto".length))
    .toSorted();
  const packages = names.map((name) => {
    const text = readFileSync(join(dir, `${name}.proto`), "utf8");
    return protobuf.parse(text, root, { keepCase: true }).package!;
  });
  root.resolveAll();
  return names.map((name, i) => {
    const namespace = root.lookup(packages[i]!) as protobuf.Namespace;
    const messages = namespace.nestedArray.filter((one) => one instanceof protobuf.Type);
    const enums = namespace.nestedArray.filter((one) => one instanceof protobuf.Enum);
    const nested = messages.flatMap((type) => type.nestedArray.filter((one) => one instanceof protobuf.Enum));
    return { name, namespace, messages, enums: [...enums, ...nested] };
  });
}

function packageRoot(): string {
  let dir = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(dir, "package.json"))) dir = dirname(dir);
  return dir;
}

/** Writes all generated files into `dir` and formats them. */
function generate(root: string, dir: string): void {
  const sources = parseProtoFiles(join(root, "src", "proto"));
  const fileByType = new Map<protobuf.ReflectionObject, string>();
  for (const source of sources)
    for (const type of [...source.messages, ...source.enums]) fileByType.set(type, source.name);
  for (const source of sources) writeFileSync(join(dir, `${source.name}.ts`), fileCode(source, fileByType));
  writeFileSync(join(dir, "methods.ts"), methodsCode(sources, fileByType));
  writeFileSync(join(dir, "index.ts"), indexCode(sources));
  execFileSync(join(root, "node_modules", ".bin", "oxfmt"), ["-c", join(root, ".oxfmtrc.json"), dir]);
}

function differingFiles(currentDir: string, generatedDir: string): string[] {
  const names = new Set([...readdirSync(currentDir), ...readdirSync(generatedDir)]);
  const text = (dir: string, name: string): string | undefined =>
    existsSync(join(dir, name)) ? readFileSync(join(dir, name), "utf8") : undefined;
  return [...names].filter((name) => text(currentDir, name) !== text(generatedDir, name));
}

function main(): void {
  const root = packageRoot();
  const target = join(root, "src", "proto", "gen");
  const tempDir = mkdtempSync(join(tmpdir(), "etcd-ts-proto-"));
  try {
    generate(root, tempDir);
    if (process.argv.includes("--check")) {
      const changed = existsSync(target) ? differingFiles(target, tempDir) : ["gen/"];
      if (changed.length === 0) return;
      console.error(`src/proto/gen is out of date (npm run generate): ${changed.join(", ")}`);
      process.exitCode = 1;
      return;
    }
    rmSync(target, { recursive: true, force: true });
    mkdirSync(target);
    cpSync(tempDir, target, { recursive: true });
  } finally {
    rmSync(tempDir, { recursive: true, force: true });
  }
}

main();
