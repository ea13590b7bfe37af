/** Runs members on the Node.js version that releases bundle, instead of the one that runs the tests. */
import { delimiter } from "node:path";
import { bundledNodeVersion, nodeBinDir } from "./node-cache.js";

/**
 * Applies to all members that this process and its children start from now on. `Member.ready` checks the version that
 * each of them logs. Has no effect on a platform without releases.
 */
export async function useBundledNode(): Promise<void> {
  const directory = await nodeBinDir(bundledNodeVersion);
  if (directory === null) return;
  process.env["PATH"] = [directory, process.env["PATH"]].join(delimiter);
  process.env["MEMBER_NODE_VERSION"] = bundledNodeVersion;
}
