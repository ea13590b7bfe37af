/** Formats help and usage text with the same layout as Go's cobra package. */
import type { Command } from "./command.js";
import { flagUsages, FlagSet } from "./flags.js";

const nameWidthMin = 11;

export function helpText(command: Command): string {
  const { long, short } = command.spec;
  const { footer = "" } = command.style;
  return `${(long ?? short).trimEnd()}\n\n${usageText(command)}${footer}${extensionsText(command)}`;
}

const byName = (a: Command, b: Command): number => (a.name < b.name ? -1 : 1);

/** Lists the commands and flags that etcd lacks. */
function extensionsText({ commands, spec }: Command): string {
  const extensions = commands.filter(({ spec }) => spec.isExtension === true && spec.isHidden !== true).sort(byName);
  const flags = new FlagSet();
  flags.add(spec.extensionFlags ?? {});
  const commandLines = extensions.map(({ name, spec: { short } }) => `  ${name.padEnd(nameWidthMin)} ${short}\n`);
  const section = (what: string, lines: string): string =>
    lines === "" ? "" : `\netcd-ts extension ${what}:\n${lines}`;
  return section("commands", commandLines.join("")) + section("flags", visible(flags));
}

export function usageText(command: Command): string {
  const { spec, parent, path, listedCommands } = command;
  const block = (heading: string, body: string): string[] => (body === "" ? [] : [`${heading}\n${body}`]);
  const flagBlocks = [
    ...block("Flags:", visible(command.ownFlags()).trimEnd()),
    ...block("Global Flags:", visible(command.inheritedFlags()).trimEnd()),
  ];
  const mentionsFlags = flagBlocks.length > 0 && spec.omitsFlagsInUseLine !== true && !spec.use.includes("[flags]");
  const synopsis = `${parent === undefined ? "" : `${parent.path} `}${spec.use}${mentionsFlags ? " [flags]" : ""}`;
  const ifParent = (...texts: string[]): string[] => (listedCommands.length > 0 ? texts : []);
  const blocks = [
    ["Usage:", ...(spec.run === undefined ? [] : [synopsis]), ...ifParent(`${path} [command]`)].join("\n  "),
    ...block("Examples:", examplesText(spec.examples ?? {})),
    ...ifParent(...commandLists(command)),
    ...flagBlocks,
    ...ifParent(`Run "${path} <command> --help" to see its arguments and flags.`),
  ];
  return `${blocks.join("\n\n")}\n`;
}

/** Returns the subcommands under their headings, one text per heading. */
function commandLists({ listedCommands, parent, style }: Command): string[] {
  const width = Math.max(nameWidthMin, ...listedCommands.map(({ name }) => name.length));
  const list = (heading: string, commands: readonly Command[]): string =>
    [heading, ...commands.toSorted(byName).map(({ name, spec }) => `${name.padEnd(width)} ${spec.short}`)].join("\n  ");
  if (parent !== undefined || style.groups === undefined) return [list("Available Commands:", listedCommands)];
  return Object.entries(style.groups).map(([key, heading]) =>
    list(
      heading,
      listedCommands.filter(({ spec }) => spec.group === key),
    ),
  );
}

function examplesText(examples: NonNullable<Command["spec"]["examples"]>): string {
  return Object.entries(examples)
    .map(([purpose, lines]) =>
      [`# ${purpose}`, lines]
        .flat()
        .map((line) => `  ${line}`)
        .join("\n"),
    )
    .join("\n\n");
}

function visible(set: FlagSet): string {
  return flagUsages(set.entries().filter(({ isHidden }) => !isHidden));
}
