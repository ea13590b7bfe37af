/**
 * Enforces the repository's own rules: the import table, no import cycles, the top-level layout, and style rules that
 * neither the compiler nor the linter checks. Each rule is also tested on small example trees, to show that it detects
 * violations.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { packageRoot } from "../src/platform/base/index.js";
import { temporaryDirOf } from "./support/index.js";
import { options } from "../src/platform/config/index.js";
import { unusedExportFindings } from "./tidy/exports.js";
import { importTable, layerOrder } from "./tidy/import-table.js";
import { cycleFindings, importFindings, layerFindings } from "./tidy/imports.js";
import { linkFindings } from "./tidy/links.js";
import { outputBlockFindings } from "./tidy/output-blocks.js";
import * as rules from "./tidy/rules.js";
import { rustCycleFindings } from "./tidy/rust-imports.js";
import { readTree, type Tree } from "./tidy/tree.js";
import { vocabularyFindings } from "./tidy/vocabulary.js";

const tree = readTree(packageRoot());

const table = {
  "platform/base": { dirs: [] },
  core: { dirs: [], pure: true },
  low: { dirs: [], packages: ["yaml"] },
  "low/deep": { dirs: ["low"] },
  high: { dirs: ["low"] },
};

const treeOf = (files: Readonly<Record<string, string>>): Tree => new Map(Object.entries(files));

/** Returns a tree that contains one file. */
const file = (path: string, text: string): Tree => treeOf({ [path]: text });

describe("imports", () => {
  const find = (path: string, text: string): string[] => importFindings(file(path, text), table);

  test("the repository follows the import table", () => assert.deepEqual(importFindings(tree, importTable), []));

  test("detects an import that the table does not allow", () => {
    assert.equal(find("src/low/a.ts", 'import { x } from "../high/index.js";').length, 1);
    assert.equal(find("src/low/a.ts", 'export { x } from "../high/index.js";').length, 1);
    assert.equal(find("src/low/a.ts", 'import type { X } from "../high/index.js";').length, 1);
    assert.equal(find("src/low/a.ts", 'const x = await import("../high/index.js");').length, 1);
    assert.equal(find("src/low/a.ts", 'import {\n  x,\n  y,\n} from "../high/index.js";').length, 1);
    assert.equal(find("src/low/a.ts", 'import "../high/index.js";').length, 1);
    assert.deepEqual(find("src/high/a.ts", 'import { x } from "../low/index.js";'), []);
    assert.deepEqual(find("src/low/deep/a.ts", 'import { x } from "../index.js";'), []);
    assert.equal(find("src/low/a.ts", 'import { x } from "./deep/index.js";').length, 1);
  });

  test("detects an import that bypasses another directory's index.ts", () => {
    assert.equal(find("src/high/a.ts", 'import { x } from "../low/x.js";').length, 1);
    assert.equal(find("test/a.ts", 'import { x } from "../src/low/x.js";').length, 1);
    assert.deepEqual(find("test/a.ts", 'import { x } from "../src/high/index.js";'), []);
    assert.deepEqual(
      find("src/low/a.ts", 'import { x } from "../platform/base/index.js"; import { y } from "./y.js";'),
      [],
    );
  });

  test("rejects imports of test, bench and scripts from outside", () => {
    assert.equal(find("src/low/a.ts", 'import { x } from "../../test/x.js";').length, 1);
    assert.equal(find("scripts/a.ts", 'import { x } from "../bench/x.js";').length, 1);
    assert.equal(find("scripts/a.ts", 'import { x } from "../test/x.js";').length, 1);
    assert.deepEqual(find("bench/a.ts", 'import { x } from "./support/index.js";'), []);
  });

  test("restricts packages to their listed directories, and Node's modules to impure directories", () => {
    assert.equal(find("src/high/a.ts", 'import yaml from "yaml/sub";').length, 1);
    assert.deepEqual(find("src/low/a.ts", 'import yaml from "yaml/sub";'), []);
    assert.equal(find("src/core/a.ts", 'import fs from "node:fs";').length, 1);
    assert.deepEqual(find("src/core/a.test.ts", 'import test from "node:test";'), []);
    assert.equal(find("src/unknown/a.ts", "").length, 1);
  });
});

describe("layers", () => {
  const order = { low: ["ground", "first"] };
  const find = (path: string, text: string): string[] => layerFindings(file(path, text), order);

  test("the repository imports only from lower layers", () => assert.deepEqual(layerFindings(tree, layerOrder), []));

  test("detects an import from a higher layer, and an unlisted layer", () => {
    assert.equal(find("src/low/ground/a.ts", 'import type { B } from "../first/b.js";').length, 1);
    assert.equal(find("src/low/first/a.ts", 'import { b } from "../b.js";').length, 1);
    assert.equal(find("src/low/attic/a.ts", "").length, 1);
    assert.deepEqual(find("src/low/first/a.ts", 'import { b } from "../ground/b.js"; import { c } from "./c.js";'), []);
    assert.deepEqual(find("src/low/a.ts", 'import { b } from "./first/b.js";'), []);
    assert.deepEqual(find("src/low/ground/a.test.ts", 'import { b } from "../rig.test-support.js";'), []);
  });
});

describe("cycles", () => {
  test("the repository has none", () => assert.deepEqual(cycleFindings(tree, importTable), []));

  test("finds directory and file cycles, and allows type-only cycles outside src/", () => {
    const a = 'import { b } from "./b.js";';
    const files = cycleFindings(treeOf({ "src/low/a.ts": a, "src/low/b.ts": 'export { a } from "./a.js";' }), table);
    assert.deepEqual(files, ["cycle between files: src/low/a.ts → src/low/b.ts → src/low/a.ts"]);
    const types = treeOf({ "src/low/a.ts": a, "src/low/b.ts": 'import type { A } from "./a.js";' });
    assert.equal(cycleFindings(types, table).length, 1);
    assert.deepEqual(
      cycleFindings(treeOf({ "test/a.ts": a, "test/b.ts": 'import type { A } from "./a.js";' }), table),
      [],
    );
    const dirs = treeOf({
      "src/low/a.ts": 'import type { B } from "../high/index.js";',
      "src/high/b.ts": 'import { a } from "../low/index.js";',
    });
    assert.deepEqual(cycleFindings(dirs, table), ["cycle between directories: low → high → low"]);
  });
});

interface Example {
  readonly rule: (tree: Tree) => string[];
  readonly bad: readonly Tree[];
  readonly good: readonly Tree[];
}

const path = "src/low/a.ts";

const oldTerm = "folder";

/** Returns a tree whose paths are relative to the edge's directory. */
const edgeOf = (files: Readonly<Record<string, string>>): Tree =>
  new Map(Object.entries(files).map(([name, text]) => [`native/core/src/edge/${name}`, text]));

const examples: Readonly<Record<string, Example>> = {
  "the edge's modules have no import cycle": {
    rule: (tree) => rustCycleFindings(tree, "native/core/src/edge/"),
    bad: [
      edgeOf({ "mod.rs": "", "a.rs": "use super::b::B;", "b.rs": "fn b() { crate::edge::a::a() }" }),
      edgeOf({ "mod.rs": "pub use a::A;", "a.rs": "use super::{Options, Tls};" }),
      edgeOf({
        "mod.rs": "",
        "a.rs": "use super::{b::{c::C}};",
        "b/mod.rs": "",
        "b/c.rs": "",
        "b/d.rs": "use crate::edge::a;",
      }),
    ],
    good: [
      edgeOf({
        "mod.rs": "pub use a::A;",
        "a.rs": "use super::b::B;",
        "b.rs": "// super::a::A\n#[cfg(test)]\nmod tests {\n    use crate::edge::a::A;\n}",
      }),
    ],
  },
  "code named in the docs exists": {
    rule: rules.namedCodeFindings,
    bad: [file("docs/a.md", "`src/low/b.ts`"), treeOf({ "docs/a.md": "`A.#c`", [path]: "class A { #b() {} }" })],
    good: [treeOf({ "docs/a.md": "`src/low/`, `A.#b`, `a.b`", [path]: "class A { #b() {} }" })],
  },
  "source files start with a header comment": {
    rule: rules.headerFindings,
    bad: [file(path, "const a = 1;"), file("native/core/src/a.rs", "use std;")],
    good: [file(path, "/** a */"), file("native/core/src/a.rs", "//! a"), file("test/a.ts", "const a = 1;")],
  },
  "no decorators, re-exports by name": {
    rule: rules.languageFindings,
    bad: [file(path, "class A {\n  @log\n  a() {}\n}"), file(path, 'export * from "./b.js";')],
    good: [
      file(path, "/**\n * @param a\n@log\n */\nconst a = `\n@log\n`;"),
      file(path, 'export * from "./gen/index.js";'),
    ],
  },
  "clients take RPC paths from the generated tables": {
    rule: rules.rpcPathFindings,
    bad: [
      file("src/tools/a.ts", 'call("/etcdserverpb.KV/Put");'),
      file("src/client/a.ts", "call(`/usagepb.${name}`);"),
    ],
    good: [
      file("src/tools/a.ts", '/** Calls "/etcdserverpb.KV/Put". */\ncall(kvRpc.Put.path, "/metrics");'),
      file("src/tools/a.test.ts", 'call("/etcdserverpb.KV/Put");'),
    ],
  },
  "raft is pure": {
    rule: rules.pureFindings,
    bad: [file("src/raft/a.ts", "async function a() {}"), file("src/raft/a.ts", "let a: Promise<void>;")],
    good: [file("src/raft/a.ts", "this.#async = config.asyncWrites; // async"), file(path, "await a();")],
  },
  "assertions that compare values report them": {
    rule: rules.assertionFindings,
    bad: [file(path, 'assert(a === b, "gap");'), file(path, 'assert(\n  c !== null && a <= b,\n  "gap",\n);')],
    good: [
      file(path, 'assert(a !== b && c === null && !d, "a < b");\nif (a !== b) fail("gap", { a, b });'),
      file("src/low/a.test.ts", 'assert(a === b, "gap");'),
    ],
  },
  "V8's flags do not change at run time": {
    rule: rules.v8FlagFindings,
    bad: [
      file(path, 'import { setFlagsFromString as set } from "node:v8";'),
      file("native/core/src/a.rs", 'c"_ZN2v82V818SetFlagsFromStringEPKcm"'),
      file("src/bin/run-bundle.ts", 'v8.setFlagsFromString("--memory-reducer");'),
    ],
    good: [file("src/bin/run-bundle.ts", 'v8.setFlagsFromString("--no-lazy");')],
  },
  "the environment is read only in bin/": {
    rule: rules.environmentFindings,
    bad: [file(path, "const a = process.env.A;")],
    good: [
      file("src/bin/a.ts", "process.argv"),
      file(path, "// process.env"),
      file("src/low/a.test.ts", "process.env"),
    ],
  },
  "tests take their seeds and programs from the shared helpers": {
    rule: rules.testSettingFindings,
    bad: [
      file("src/low/a.test.ts", 'Number(process.env["SEED"] ?? 1)'),
      file("test/a.ts", 'etcd.includes("/dist/")'),
      file("test/a.ts", "const { SEED } = process.env;"),
      file("test/a.ts", 'process.env["LONG"] === "1"'),
      file("test/a.ts", 'join(packageRoot, "dist", "bin", "etcdctl")'),
    ],
    good: [file("test/a.ts", "const { SEEDS } = process.env; chooseSeed(7);")],
  },
  "no machine-specific paths or registries": {
    rule: rules.machineFindings,
    bad: [
      file("a.md", `see ${"/wo"}rk/x`),
      file("a.md", `see ${"/ro"}ot/x`),
      file("package-lock.json", '"resolved": "https://mirror.example/a.tgz"'),
    ],
    good: [file("a.md", "src/work/a, $HOME/root/x and a.work/b"), file("package-lock.json", '"integrity": "sha512"')],
  },
  "a TODO references an issue": {
    rule: rules.todoFindings,
    bad: [file(path, `// ${"TO"}DO later`)],
    good: [file(path, `// ${"TO"}DO(#4): watch`)],
  },
  "every export is imported": {
    rule: unusedExportFindings,
    bad: [
      file(path, "export const a = 1;"),
      treeOf({
        [path]: "export type A = 1;",
        "src/low/index.ts": 'export type { A } from "./a.js";',
        "test/a.ts": 'import type { A } from "../src/low/a.js";',
      }),
    ],
    good: [
      treeOf({
        [path]: "export const a = 1;",
        "src/low/index.ts": 'export { a as b } from "./a.js";',
        "test/a.ts": 'import { b } from "../src/low/index.js";',
      }),
    ],
  },
  "links lead to a page and a heading": {
    rule: linkFindings,
    bad: [file("README.md", "[a](b.md)"), file("README.md", "# One\n[a](#two)"), file(path, `// See ${"docs"}/a.md.`)],
    good: [
      treeOf({
        "README.md": "[a](src/), [b](a.md#the-x-flag), [c](https://etcd.io)",
        "a.md": "## The `x` flag",
        [path]: "",
      }),
    ],
  },
  "text uses standard terms": {
    rule: vocabularyFindings,
    bad: [
      file("README.md", `The data ${oldTerm} is locked.`),
      file(path, `/** Locks the ${oldTerm}. */`),
      file(path, `logger.warn("the ${oldTerm} is locked");`),
      file("native/core/src/a.rs", `/// Requests ${"under"}\n/// way.`),
    ],
    good: [
      file("README.md", `Use --${oldTerm}.`),
      file(path, `const ${oldTerm} = "${oldTerm}"; // See \`${oldTerm}\`.`),
    ],
  },
  "top-level layout": {
    rule: rules.layoutFindings,
    bad: [file("lib/a.ts", ""), file("notes.txt", "")],
    good: [file(path, ""), file(".ci/run", "")],
  },
  "versions are pinned": {
    rule: rules.pinFindings,
    bad: [file("package.json", '{"dependencies":{"a":"^1.0.0"}}')],
    good: [file("package.json", '{"devDependencies":{"a":"1.0.0"}}')],
  },
};

for (const [name, { rule, bad, good }] of Object.entries(examples)) {
  describe(name, () => {
    test("the repository follows the rule", () => assert.deepEqual(rule(tree), []));
    test("the rule detects violations", () => {
      for (const [i, one] of bad.entries()) assert.equal(rule(one).length, 1, `bad example ${i}`);
      for (const [i, one] of good.entries()) assert.deepEqual(rule(one), [], `good example ${i}`);
    });
  });
}

/**
 * Checks that the linter and compiler reject sample mistakes. Otherwise a rule that was disabled by accident would go
 * unnoticed.
 */
describe("lint and compiler", () => {
  const mistakes: Readonly<Record<string, string>> = {
    "no-explicit-any": "export let a: any;\n",
    "no-floating-promises": "export function a(): void {\n  b();\n}\ndeclare function b(): Promise<void>;\n",
    "no-default-export": "export default 1;\n",
    "no-restricted-globals": "export const a = Date.now();\n",
    "no-restricted-properties": "export const a = Math.random();\n",
    TS1294: "export enum A {\n  a,\n}\n",
  };
  const dir = temporaryDirOf({ after });

  const bin = (name: string): string => join(packageRoot(), "node_modules", ".bin", name);
  const outputOf = (command: string, args: readonly string[]): string => {
    const env = { ...process.env, OXLINT_TSGOLINT_PATH: bin("tsgolint") };
    const { stdout, stderr } = spawnSync(command, args, { cwd: dir, env, encoding: "utf8", timeout: 600_000 });
    return stdout + stderr;
  };

  test("detect the sample mistakes", () => {
    mkdirSync(join(dir, "src", "raft"), { recursive: true });
    const options = JSON.parse(readFileSync(join(packageRoot(), "tsconfig.json"), "utf8")) as {
      compilerOptions: object;
    };
    const compilerOptions = { ...options.compilerOptions, types: [], lib: ["es2023", "dom"], noEmit: true };
    writeFileSync(join(dir, "tsconfig.json"), JSON.stringify({ compilerOptions, include: ["src"] }));
    writeFileSync(join(dir, "package.json"), '{ "type": "module" }');
    copyFileSync(join(packageRoot(), ".oxlintrc.json"), join(dir, ".oxlintrc.json"));
    for (const [name, text] of Object.entries(mistakes)) writeFileSync(join(dir, "src", "raft", `${name}.ts`), text);
    writeFileSync(join(dir, "src", "raft", "fine.ts"), "export const a = 1;\n");
    const findings =
      outputOf(bin("oxlint"), ["--type-aware", "--format=unix", "src"]) + outputOf(bin("tsc"), ["-p", "."]);
    for (const name of Object.keys(mistakes)) {
      assert.match(findings, new RegExp(`raft/${name}\\.ts[^\\n]*${name}`), `${name} in\n${findings}`);
    }
    assert.doesNotMatch(findings, /fine\.ts/);
  });
});

describe("options", () => {
  test("every server option is either read or marked as having no effect", () => {
    assert.deepEqual(rules.optionFindings(tree, options), []);
  });

  test("the rule detects violations", () => {
    const code = file(path, "config.maxTxnOps; // config.maxWals");
    assert.deepEqual(rules.optionFindings(code, { "max-txn-ops": {}, "max-wals": { noEffect: "reason" } }), []);
    assert.equal(rules.optionFindings(code, { "max-txn-ops": { noEffect: "reason" } }).length, 1);
    assert.equal(rules.optionFindings(code, { "max-wals": {} }).length, 1);
  });
});

describe("output in the manual", () => {
  test("a test checks each output block, or a reason is listed", () => {
    assert.deepEqual(outputBlockFindings(tree), []);
  });

  test("the rule detects violations", () => {
    const page = { "docs/a.md": "# A\n```sh\n# comment\n```\n```text\nOK\n```\n" };
    const checked = { ...page, "test/e2e/a.test.ts": 'check(["a.md", "A"])' };
    const count = (files: Record<string, string>, unchecked = {}): number =>
      outputBlockFindings(treeOf(files), { checkedElsewhere: {}, unchecked }).length;
    const listed = { "a.md#A": "reason" };
    assert.deepEqual([count(page), count(checked), count(page, listed), count(checked, listed)], [1, 0, 0, 1]);
  });
});

describe("commands", () => {
  const manifest = JSON.parse(readFileSync(join(packageRoot(), "package.json"), "utf8")) as {
    bin: Record<string, string>;
  };
  for (const [name, command] of Object.entries(manifest.bin)) {
    test(`${name} is executable and runs from any directory with an empty environment`, () => {
      const path = join(packageRoot(), command);
      assert.equal(statSync(path).mode & 0o111, 0o111);
      const version = name === "etcd" ? "--version" : "version";
      const output = execFileSync(path, [version], { cwd: tmpdir(), env: {}, encoding: "utf8" });
      assert.match(output, new RegExp(`^${name} version: \\d+\\.\\d+\\.\\d+\n`, "i"));
    });
  }
});
