/** Locates the programs under test. */
import { join, resolve } from "node:path";
import { binariesIn } from "./etcd-cache.js";
import { packageRoot } from "./package-root.js";

const sourceBinDir = join(packageRoot, "dist", "bin");

/** The directory of the programs under test: PROGRAMS, such as an unpacked release, or else this checkout's build. */
export const ourBinDir = resolve(process.env["PROGRAMS"] ?? sourceBinDir);
export const ourBinaries = binariesIn(ourBinDir);

/** This checkout's build, for a test that chooses the version or the flags of Node.js, which a release does not allow. */
export const sourceBinaries = binariesIn(sourceBinDir);
