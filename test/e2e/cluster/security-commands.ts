/** The commands under "A secure cluster in ten commands" in docs/security.md. */
import { blocksOf, type Host } from "./operator.js";

const commandsIn = (block: string): readonly string[] => block.trimEnd().split(/(?<!\\)\n/);
const blocks = await blocksOf("security.md", "sh", "A secure cluster in ten commands");
const [certificates = [], [start = ""] = [], users = []] = blocks.map(commandsIn);
export { certificates, users };

/** Adapts the first host's start command to another host. As the page says, only the name and address differ. */
export const startOn = (host: Host): string =>
  start.replace("--name n1", `--name n${host}`).replaceAll("-urls https://10.0.0.1:", `-urls https://10.0.0.${host}:`);
