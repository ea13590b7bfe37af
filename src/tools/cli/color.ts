/** Colours, where a person looks on. */
import { styleText } from "node:util";
import type { Environment } from "../../platform/base/index.js";
import { isTerminal, standardFiles } from "./standard.js";

export type Paint = (style: Parameters<typeof styleText>[0], text: string) => string;

/** Leaves texts as they are unless the output is a terminal that has colours and nobody has said no (NO_COLOR). */
export function painter({ NO_COLOR = "", TERM = "" }: Environment): Paint {
  const isPlain = !isTerminal(standardFiles.output) || NO_COLOR !== "" || TERM === "dumb";
  return isPlain ? (_, text) => text : styleText;
}
