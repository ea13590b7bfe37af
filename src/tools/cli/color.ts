/** Colored output for terminals. */
import { styleText } from "node:util";
import type { Environment } from "../../platform/base/index.js";
import { isTerminal, standardFiles } from "./standard.js";

export type Paint = (style: Parameters<typeof styleText>[0], text: string) => string;

/**
 * Returns a function that styles text. It leaves the text unchanged if the output is not a terminal, TERM is "dumb" or
 * NO_COLOR is set.
 */
export function painter({ NO_COLOR = "", TERM = "" }: Environment): Paint {
  const isPlain = !isTerminal(standardFiles.output) || NO_COLOR !== "" || TERM === "dumb";
  return isPlain ? (_, text) => text : styleText;
}
