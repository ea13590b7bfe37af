/** Creates commits in temporary repositories, whatever the user's Git settings are. */
import { execFileSync } from "node:child_process";

const settings = ["user.name=Test", "user.email=test@example.com", "commit.gpgsign=false"];

/** Commits all files in `directory`, which becomes a repository if it is not one yet. */
export function commitAll(directory: string): void {
  for (const args of [["init"], ["add", "--all"], ["commit", "--message=change"]])
    execFileSync("git", [...settings.flatMap((each) => ["-c", each]), ...args], { cwd: directory, stdio: "pipe" });
}
