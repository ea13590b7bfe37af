/** etcdctl edit (an etcd-ts extension): edits a value in $EDITOR, and puts it unless the key changed in the meantime. */
import type { Environment } from "../../platform/base/index.js";
import { mkdtempSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { badArguments, bytesOf, command, CommandError, ExitCode, print, standardFiles } from "../cli/index.js";
import { kvRpc, modifiedAt, putOp } from "../../proto/index.js";
import { callerEnvironment } from "./program.js";
import { orFail, Session } from "./session.js";

const newline = 10;
const backdateMs = 10_000;

/** Returns the reason if the editor failed. The variable may include arguments, as in "code --wait". */
function runEditor(file: string, environment: Environment): string | null {
  const { spawnSync } = process.getBuiltinModule("node:child_process");
  const { VISUAL = "", EDITOR = "" } = environment;
  const editor = VISUAL || EDITOR || "vi";
  const env = callerEnvironment(environment);
  const stdio = [standardFiles.input, standardFiles.output, standardFiles.error];
  const { status, error } = spawnSync("sh", ["-c", `${editor} "$1"`, "sh", file], { env, stdio });
  return status === 0 ? null : `the editor failed: ${error?.message ?? editor}`;
}

/** Editors add a final newline, which is removed unless the value had one. */
function withoutAddedNewline(edited: Buffer, before: Uint8Array): Buffer {
  return edited.at(-1) === newline && before.at(-1) !== newline ? edited.subarray(0, -1) : edited;
}

/** Lets the user edit `before` in `file`. `value` is null if the file was not saved. */
function editInFile(
  file: string,
  before: Uint8Array,
  environment: Environment,
): { value: Buffer | null; failure: string | null } {
  writeFileSync(file, before, { mode: 0o600 });
  // Backdated, so that a save is visible even where timestamps are coarse.
  const past = new Date(Date.now() - backdateMs);
  utimesSync(file, past, past);
  const { mtimeMs } = statSync(file);
  const failure = runEditor(file, environment);
  const edited = readFileSync(file);
  const isSaved = statSync(file).mtimeMs !== mtimeMs || !edited.equals(before);
  return { value: isSaved ? withoutAddedNewline(edited, before) : null, failure };
}

export const editCommand = command({
  use: "edit <key>",
  short: "Opens a key's value in an editor, and puts it if it was changed",
  isExtension: true,
  run: async (invocation) => {
    const [name] = invocation.args;
    if (name === undefined || invocation.args.length !== 1) throw badArguments("edit requires exactly one key");
    const session = await Session.of(invocation);
    const client = await session.connect();
    const key = bytesOf(name);
    const deadline = (): number => performance.now() + session.flags["command-timeout"];
    const [kv] = (await orFail(client.invoke(kvRpc.Range, { key }, { deadline: deadline() }))).kvs;
    const before = kv?.value ?? new Uint8Array();
    const directory = mkdtempSync(join(tmpdir(), "etcdctl-edit-"));
    const file = join(directory, "value");
    let hasUnstoredEdit = false;
    invocation.cleanups.push(() => hasUnstoredEdit || rmSync(directory, { recursive: true, force: true }));
    const { value, failure } = editInFile(file, before, invocation.environment);
    hasUnstoredEdit = value !== null && !(kv !== undefined && value.equals(before));
    if (failure !== null)
      throw new CommandError(ExitCode.Error, hasUnstoredEdit ? `${failure}; your value is in ${file}` : failure);
    if (value === null || !hasUnstoredEdit) return print("not changed\n");
    const request = {
      compare: [modifiedAt(key, kv?.modRevision ?? 0)],
      success: [putOp({ key, value, ignoreLease: kv !== undefined })],
    };
    const what = `could not put the value, which is in ${file}`;
    const put = await orFail(client.invoke(kvRpc.Txn, request, { deadline: deadline() }), ExitCode.Error, what);
    if (!put.succeeded)
      throw new CommandError(ExitCode.Error, `the key changed while you were editing it; your value is in ${file}`);
    hasUnstoredEdit = false;
    print("OK\n");
  },
});
