/** Generates the sections of docs/commands.md from the definitions that also produce the help pages. */
import { etcdBenchUsage } from "../bench/load/options.js";
import { FlagSet, type Command, type Flags } from "../src/tools/cli/index.js";
import { etcdctl } from "../src/tools/etcdctl/index.js";
import { etcdutl } from "../src/tools/etcdutl/index.js";
import { proxies } from "../src/tools/proxy/index.js";

const extensionNote = " (etcd-ts extension)";

/** Escapes what Markdown would interpret, except in code spans. */
const escaped = (text: string): string => text.replaceAll(/`[^`]*`|[\\<*]/g, (it) => (it.length > 1 ? it : `\\${it}`));
const row = (...cells: string[]): string => `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
const table = (titles: readonly string[], rows: readonly string[]): string =>
  rows.length === 0 ? "" : [row(...titles), `${"|---".repeat(titles.length)}|`, ...rows].join("\n");
const fenced = (text: string, language = ""): string => (text === "" ? "" : `\`\`\`${language}\n${text}\n\`\`\``);

const subcommands = ({ commands }: Command): Command[] =>
  commands.filter(({ spec }) => spec.isHidden !== true).sort((a, b) => (a.name < b.name ? -1 : 1));

function flagRows(flags: Flags, note = ""): string[] {
  const set = new FlagSet();
  set.add(flags);
  return set.entries().map(({ name, flag: { short, type, defaultText, usage } }) => {
    const syntax = `${short && `-${short}, `}--${name}${type && ` ${type}`}`;
    return row(`\`${syntax}\``, defaultText && `\`${defaultText}\``, escaped(usage.replaceAll("\n", " ")) + note);
  });
}

/** Returns a help text as Markdown. Its indented lines are laid out by hand, so they become code blocks. */
const description = (text: string): string[] =>
  text.split(/((?:^[ \t].*\n*)+)/m).map((part, i) => (i % 2 === 1 ? fenced(part.trimEnd()) : escaped(part.trim())));

/** Returns the paragraphs about a command and all commands below it. */
function paragraphs(command: Command): string[] {
  const { spec, parent, path } = command;
  const examples = Object.entries(spec.examples ?? {}).map(([purpose, lines]) => [`# ${purpose}`, lines].flat());
  const links = subcommands(command).map(({ name, path, spec }) =>
    row(`[\`${name}\`](#${path.replaceAll(" ", "-")})`, escaped(spec.short)),
  );
  const flags = [
    ...flagRows({ ...spec.flags, ...spec.persistentFlags }),
    ...flagRows(spec.extensionFlags ?? {}, extensionNote),
  ];
  return [
    `${parent === undefined ? "##" : "###"} ${path}`,
    parent === undefined || spec.run === undefined ? "" : `\`${parent.path} ${spec.use}\``,
    ...description(spec.long ?? `${spec.short}.`),
    command.isExtension ? "This command is an etcd-ts extension." : "",
    table(["Command", "Description"], links),
    table(["Flag", "Default", "Description"], flags),
    fenced(examples.map((lines) => lines.join("\n")).join("\n\n"), "sh"),
    ...subcommands(command).flatMap(paragraphs),
  ];
}

export function commandReference(): string {
  const unused = (): never => {
    throw new Error("the reference runs no proxy");
  };
  const etcd = proxies({ commandLine: [], openLogger: unused, ready: unused, stopped: Promise.resolve() });
  const tools = [etcdctl(), etcdutl(), etcd].flatMap(paragraphs).filter(Boolean);
  return `${[...tools, "## etcd-bench", fenced(etcdBenchUsage)].join("\n\n")}\n`;
}
