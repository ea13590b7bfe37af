/**
 * Compares our etcdctl with etcd's. Each runs the same commands against its own, identical etcd-ts server, and must
 * produce the same exit code and the same output, byte for byte except for times and the descriptions in help pages.
 * Ours must also do so against a real etcd. Ours runs inside this process, which makes each command very cheap.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { dirname, join, parse } from "node:path";
import { after, before, test } from "node:test";
import { etcdBinaries, etcdctlGuide, ourCommand, packageRoot, sourceBinaries, temporaryDir } from "../support/index.js";
import { examplesOf, mask, sections, words, type Step } from "./etcdctl-steps.js";
import { withoutDescriptions } from "./help-pages.js";
import { ownEtcdctl, runOwnEtcdctl, withoutExtensions } from "./own-etcdctl.js";
import { programEnv, runProgram, startMember, startPair, type PairMember, type ProgramResult } from "./pair.js";

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;

const help: readonly Step[] = [
  "",
  "--help",
  "help",
  "help get",
  "help member add",
  "help nothing",
  "options",
  "foo",
  "gte",
  "l",
  "m",
  "get --foo",
  "get -x",
  "get -wjson -x",
  "get --limit",
  "get --limit=x a",
  "get --prefix=x a",
  "get --dial-timeout=x a",
  "get --dial-timeout=5 a",
  "get -w",
  "get a -w nonsense",
  "member",
  "member nonsense",
  "member add",
  "member add a b http://c",
  "member add a",
  "member add a --peer-urls=a:1",
  "member add a --peer-urls=http://a:1,http://b",
  "member add a --peer-urls=http://a:1/b",
  "member add a --peer-urls=:1",
  "member add a --peer-urls=,",
  "member remove x",
  "member remove",
  "member update 1234",
  "member update 1234 --peer-urls=a:1",
  "member promote 99999999999999999",
  "user",
  "role --help",
  "auth status x",
  "endpoint",
  "lease grant",
  "lease grant x",
  "lease revoke x",
  "lease timetolive",
  "lease keep-alive",
  "snapshot",
  "snapshot save",
  "move-leader",
  "move-leader x",
  "downgrade validate",
  "downgrade validate a b",
  "alarm list x",
  "watch",
  "watch a --",
  "watch a b --prefix",
  "elect",
  "elect a",
  "elect a b -l",
  "lock",
  "ver",
  "make-mirror",
  "make-mirror a --dest-prefix=b --no-dest-prefix",
  "completion",
  "completion nonsense",
  "check perf --load=nonsense",
].map((line) => (line === "" ? { args: [] } : words(line)));

const asRoot = (line: string): Step => words(`--user=root:pw ${line}`);

/** Covers all output formats, because no other test checks the output of these commands. */
const auth: readonly Step[] = [
  words("auth status"),
  words("auth enable"),
  words("user add root:pw"),
  words("user add ann --new-user-password=x"),
  words("user add ann:y"),
  words("user add cn --no-password -w json"),
  words("user add bob --interactive=false", "secret\n"),
  words("user add :x"),
  words("user add"),
  words("role add r"),
  words("role add r"),
  words("role add gone -w fields"),
  words("role delete gone"),
  words("role grant-permission r readwrite a"),
  words("role grant-permission r read b --prefix"),
  words("role grant-permission r write c d -w json"),
  words("role grant-permission r write e --from-key"),
  words("role grant-permission r read ∅ --prefix"),
  words("role grant-permission r nonsense a"),
  words("role grant-permission r read a b --prefix"),
  words("role grant-permission r read a --from-key --prefix"),
  words("role grant-permission r"),
  ...["simple", "json", "fields", "table", "protobuf"].flatMap((form) => [
    words(`role get r -w ${form}`),
    words(`role list -w ${form}`),
    words(`user get ann -w ${form}`),
    words(`user list -w ${form}`),
    words(`auth status -w ${form}`),
  ]),
  words("role revoke-permission r b --prefix"),
  words("role revoke-permission r c d"),
  words("role revoke-permission r a"),
  words("role revoke-permission r a"),
  words("user grant-role ann r"),
  words("user grant-role ann nothing"),
  words("user get ann"),
  words("user get ann --detail"),
  words("user passwd ann --interactive=false", "new"),
  words("auth enable"),
  words("role get root"),
  words("get a"),
  words("--user=ann:new get e"),
  words("--user=ann --password=new put x y"),
  words("--user=ann:wrong get e"),
  words("--user=ann:new user list"),
  asRoot("role get root"),
  asRoot("user get root"),
  asRoot("user revoke-role ann r"),
  asRoot("user revoke-role ann r"),
  asRoot("user delete ann"),
  asRoot("user delete ann"),
  words("endpoint health"),
  asRoot("endpoint health"),
  asRoot("auth status"),
  asRoot("auth disable"),
  words("auth disable"),
];

const guide = examplesOf(await etcdctlGuide());

let pair: Awaited<ReturnType<typeof startPair>> | null = null;
let realEtcd: PairMember | null = null;
const dir = await temporaryDir();

before(async () => {
  if (cache.kind === "skipped") return;
  const starting = startMember("etcd", [cache.binaries.etcd], dir.path, []);
  [pair, realEtcd] = await Promise.all([startPair(ourCommand()[0]!, ourCommand()), starting]);
});

after(async () => {
  await pair?.stop();
  await realEtcd?.member.kill();
  await dir.remove();
});

/** Removes log lines, which refer to locations in etcd's source. */
const withoutLogLines = (text: string): string => text.replace(/^\{"level":.*\n/gm, "");

const outcome = (step: Step, server: PairMember, result: ProgramResult): object => {
  const { stdout, stderr, code } = withoutDescriptions(result);
  return {
    command: step.args.join(" "),
    code,
    stdout: withoutExtensions(mask(stdout, server)),
    stderr: withoutExtensions(withoutLogLines(mask(stderr, server))),
  };
};

for (const [name, steps] of Object.entries({ help, ...sections, "etcd's guide": guide, auth })) {
  test(`own etcdctl: ${name} (${steps.length} commands)`, { skip }, async (t) => {
    if (pair === null || realEtcd === null || cache.kind === "skipped") throw new Error("not started");
    if (steps.length === 0) return t.skip("skipped: Go is missing");
    const { etcd: reference, ours: other } = pair;
    let differing = 0;
    for (const step of steps) {
      const { args, stdin } = step;
      const input = stdin === undefined ? {} : { stdin };
      const runOwn = async (server: PairMember): Promise<object> =>
        outcome(step, server, await runOwnEtcdctl([`--endpoints=${server.endpoint}`, ...args], stdin));
      const [result, ...actual] = await Promise.all([
        runProgram(cache.binaries.etcdctl, [`--endpoints=${reference.endpoint}`, ...args], input),
        runOwn(other),
        runOwn(realEtcd),
      ]);
      const expected = outcome(step, reference, result);
      try {
        assert.deepEqual(actual, [expected, expected]);
      } catch (error) {
        differing++;
        t.diagnostic(error instanceof Error ? error.message : String(error));
      }
    }
    assert.equal(differing, 0, `${differing} of ${steps.length} commands differ`);
  });
}

test("own etcdctl: get does not load HTTP/2, TLS or crypto, which would slow its start", { skip }, async () => {
  const showModules = "process.on('exit', () => process.stderr.write(process.moduleLoadList.join()))";
  const args = [
    `--import=data:text/javascript,${showModules}`,
    sourceBinaries.etcdctl,
    `--endpoints=${pair!.ours.endpoint}`,
  ];
  const { code, stderr } = await runProgram(process.execPath, [...args, "get", "x"]);
  assert.equal(code, 0, stderr);
  assert.match(stderr, /NativeModule vm\b/);
  assert.doesNotMatch(stderr, /NativeModule (http2|tls|crypto)\b/);
});

test("own etcdctl: the bundle includes no server configuration code except URL parsing", () => {
  const map = readFileSync(join(packageRoot, "dist", "bundle", "bin", "etcdctl.code.js.map"), "utf8");
  const { sources } = JSON.parse(map) as { sources: readonly string[] };
  const names = sources.filter((path) => /\/src\/platform\/config\//.test(path)).map((path) => parse(path).name);
  assert.deepEqual(names.toSorted(), ["go-url", "option-value-error"]);
});

/** Partial command lines. The last word is the one to complete. */
const partialLines: readonly string[] = [
  "en",
  "g",
  "∅",
  "endpoint ∅",
  "endpoint s",
  "get --or",
  "get --order ∅",
  "get --order=D",
  "get -w ∅",
  "get --write-out j",
  "get --p",
  "get a ∅",
  "-",
  "--end",
  "member li",
  "help m",
  "help member ∅",
  "completion ∅",
  "completion bash ∅",
  "check perf --load ∅",
  "nonsense ∅",
];

/** Removes the description that follows the tab in each candidate. */
const namesOf = (candidates: string): string => candidates.replace(/\t.+/g, "\t");

test("own etcdctl: offers the same completions as etcd's", { skip }, async (t) => {
  if (cache.kind === "skipped") throw new Error("not started");
  let differing = 0;
  for (const line of partialLines) {
    const { args } = words(`__complete ${line}`);
    const [expected, actual] = await Promise.all([runProgram(cache.binaries.etcdctl, args), runOwnEtcdctl(args)]);
    if (namesOf(withoutExtensions(actual.stdout)) === namesOf(expected.stdout)) continue;
    differing++;
    t.diagnostic(`${line}: ${JSON.stringify([actual.stdout, expected.stdout])}`);
  }
  assert.equal(differing, 0);
});

/** Pairs of a line as typed before pressing Tab, and the expected completion of its last word. */
const completionCases = [
  ["etcdctl endpoint he", "health"],
  ["etcdctl get --order=D", "--order=DESCEND"],
  ["etcdctl get --cacert=/etc/host.c", "--cacert=/etc/host.conf"],
  ["etcdutl snapshot status /etc/host.c", "/etc/host.conf"],
] as const;

/** A script for each shell. It takes the lines as arguments and prints the completed last word of each. */
const shells: Readonly<Record<string, string>> = {
  bash: `
    source <(etcdctl completion bash); source <(etcdutl completion bash)
    for COMP_LINE; do
      COMP_POINT=\${#COMP_LINE}
      _\${COMP_LINE%% *} 2>&-
      last=\${COMP_LINE##* } flag=
      [[ "$last" == --*=* ]] && flag=\${last%%=*}=
      # If we offer no completion, bash falls back to file names.
      echo "$flag\${COMPREPLY[0]:-$(compgen -f -- "\${last#"$flag"}")}"
    done`,
  // Runs a shell on a pseudo-terminal, because completion is part of zsh's line editor.
  zsh: `
    zmodload zsh/zpty
    export ZDOTDIR=$(mktemp -d)
    print -r -- 'PS1=READY; autoload -U compinit; compinit -D -u
      source <(etcdctl completion zsh); source <(etcdutl completion zsh)
      show() { print -r -- "\${\${(z)BUFFER}[-1]}" >> $ZDOTDIR/words; BUFFER=; print DONE }
      zle -N show; bindkey "^X" show' > $ZDOTDIR/.zshrc
    zpty shell zsh -i
    zpty -r shell seen '*READY*'
    for line; do zpty -w -n shell "$line"$'\t\x18'; zpty -r shell seen '*DONE*'; done
    cat $ZDOTDIR/words
    zpty -d shell; rm -r $ZDOTDIR`,
  fish: `
    etcdctl completion fish | source; etcdutl completion fish | source
    for line in $argv; complete -C "$line" | string split -f 1 \\t | head -n 1; end`,
};

for (const [shell, script] of Object.entries(shells)) {
  const isMissing = spawnSync(shell, ["-c", "exit"]).error !== undefined && `${shell} is not installed`;
  test(`own etcdctl and etcdutl: ${shell} completes a command line`, { skip: isMissing }, async () => {
    const env = { PATH: `${dirname(ownEtcdctl)}:${process.env["PATH"]}`, TERM: "xterm" };
    const lines = completionCases.map(([line]) => line);
    const args = shell === "fish" ? ["--no-config", "-c", script] : ["-c", script, shell];
    const { stdout, stderr } = await runProgram(shell, [...args, ...lines], { env });
    assert.deepEqual(
      stdout.trim().split("\n"),
      completionCases.map(([, word]) => word),
      stderr,
    );
  });
}

// This test must run after the comparisons, because it changes only one of the two servers.
test("own etcdctl: export returns the keys that were imported", { skip }, async () => {
  const endpoint = `--endpoints=${pair!.ours.endpoint}`;
  const lines = Array.from({ length: 1200 }, (_, i) => {
    const [key, value] = [`export/${String(i).padStart(4, "0")}`, `value ${i}`];
    return JSON.stringify({ key: Buffer.from(key).toString("base64"), value: Buffer.from(value).toString("base64") });
  });
  // The last line has no newline, as happens when a shell strips it.
  const imported = await runOwnEtcdctl([endpoint, "import"], lines.join("\n"));
  assert.deepEqual(imported, { stdout: "", stderr: "imported 1200 keys\n", code: 0 });
  const { stdout } = await runOwnEtcdctl([endpoint, "export", "export/"]);
  const pairs = stdout
    .split("\n")
    .slice(0, -1)
    .map((line) => {
      const { key, value } = JSON.parse(line) as { key: string; value: string };
      return JSON.stringify({ key, value });
    });
  assert.deepEqual(pairs, lines);
  assert.equal((await runOwnEtcdctl([endpoint, "import"], "nonsense\n")).code, 3);
  assert.equal((await runOwnEtcdctl([endpoint, "del", "export/", "--prefix"])).stdout, "1200\n");
});

test("own etcdctl: get --tree, edit, diff and top", { skip }, async () => {
  const runOwn = async (...args: readonly string[]): Promise<string> => {
    const { stdout, stderr, code } = await runOwnEtcdctl([`--endpoints=${pair!.ours.endpoint}`, ...args]);
    return code === 0 ? stdout : stderr;
  };
  for (const [key, value] of ["/t/a/1 x", "/t/a/2 x", "/t/b x", "/t/c/d/e one\ntwo\nthree"].map((line) =>
    line.split(/ (.*)/s),
  ))
    await runOwn("put", key!, value!);
  const { stdout } = await runOwnEtcdctl([`--endpoints=${pair!.ours.endpoint}`, "get", "x", "-w", "json"]);
  const { revision } = (JSON.parse(stdout) as { header: { revision: number } }).header;
  assert.equal(await runOwn("get", "--tree", "/t"), "/t/\n  a/\n    1\n    2\n  b\n  c/\n    d/\n      e\n");
  programEnv.EDITOR = "sed -i s/two/2/";
  assert.equal(await runOwn("edit", "/t/c/d/e"), "OK\n");
  assert.equal(await runOwn("edit", "/t/c/d/e"), "not changed\n");
  programEnv.EDITOR = 'printf "$NODE_EXTRA_CA_CERTS" >';
  programEnv.CALLERS_NODE_EXTRA_CA_CERTS = "new";
  assert.equal(await runOwn("edit", "/t/new"), "OK\n");
  await runOwn("del", "/t/b");
  await runOwn("put", "/t/a/1", "x");
  const header = /^(---|\+\+\+) (\S+)(\trevision \d+)?$/gm;
  assert.equal(
    (await runOwn("diff", String(revision), "--prefix=/t/")).replace(header, "$1 $2"),
    `--- /t/b
+++ /dev/null
@@ -1,1 +0,0 @@
-x
\\ No newline at end of file
--- /t/c/d/e
+++ /t/c/d/e
@@ -1,3 +1,3 @@
 one
-two
+2
 three
\\ No newline at end of file
--- /dev/null
+++ /t/new
@@ -0,0 +1,1 @@
+new
\\ No newline at end of file
`,
  );
  await runOwn("compaction", String(revision));
  assert.match(await runOwn("diff", "1"), /compacted/);
  assert.match(await runOwn("top", "--interval=100ms"), / leader .*\n(no keys changed|PREFIX)/s);
});
