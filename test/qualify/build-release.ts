/** Builds the host's artifacts into RELEASE, and unpacks the archive into PROGRAMS. Both directories are replaced. */
import { mkdirSync, rmSync } from "node:fs";
import { hostArchitecture, releaseCommand, runRelease } from "../support/index.js";

const [release, programs] = [process.env["RELEASE"]!, process.env["PROGRAMS"]!];
for (const directory of [release, programs]) {
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
}
await runRelease(["--arch", hostArchitecture, "--output", release]);
await releaseCommand(programs);
