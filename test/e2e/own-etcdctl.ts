/** Helpers for our etcdctl: the path of its executable, and a way to run it inside the test process. */
import { complete, execute } from "../../src/tools/cli/index.js";
import { etcdctl } from "../../src/tools/etcdctl/index.js";
import { ourBinaries } from "../support/index.js";
import { runInProcess } from "./run-in-process.js";
import { programEnv, type ProgramResult } from "./pair.js";

export const ownEtcdctl = ourBinaries.etcdctl;

export const runOwnEtcdctl = (args: readonly string[], stdin: string | Uint8Array = ""): Promise<ProgramResult> =>
  runInProcess(stdin, () => {
    const root = etcdctl();
    return complete(root, args) ? Promise.resolve(0) : execute(root, args, programEnv);
  });

const extensionName =
  "export|import|edit|diff|revert|top|du|doctor|console|quota|rate|drain|undrain|replace|--promote|--tree|--prune|--fail-if-stale";

/** Removes etcdctl's extensions from suggestions and completions. */
export const withoutExtensions = (text: string): string =>
  text
    .replace(new RegExp(`^(\t(${extensionName})|(${extensionName})\t.*)\n`, "gm"), "")
    .replace(/\n\nDid you mean this\?\n(?!\t)/, "");
