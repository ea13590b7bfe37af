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
  const { spec, path } = command;
  const subcommands = command.listedCommands.sort(byName);
  const flags = visible(command.ownFlags());
  const inherited = visible(command.inheritedFlags());
  let text = "Usage:";
  if (spec.run !== undefined) text += `\n  ${useLine(command, flags + inherited !== "")}`;
  if (subcommands.length > 0) text += `\n  ${path} [command]`;
  if (spec.examples !== undefined) text += `\n\nExamples:\n${examplesText(spec.examples)}`;
  if (subcommands.length > 0) text += commandLists(command, subcommands);
  if (flags !== "") text += `\n\nFlags:\n${flags.trimEnd()}`;
  if (inherited !== "") text += `\n\nGlobal Flags:\n${inherited.trimEnd()}`;
  if (subcommands.length > 0) text += `\n\nRun "${path} <command> --help" to see its arguments and flags.`;
  return `${text}\n`;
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

function useLine({ spec, parent }: Command, hasFlags: boolean): string {
  const line = parent === undefined ? spec.use : `${parent.path} ${spec.use}`;
  return spec.omitsFlagsInUseLine !== true && hasFlags && !line.includes("[flags]") ? `${line} [flags]` : line;
}

function commandLists(command: Command, subcommands: readonly Command[]): string {
  const width = Math.max(nameWidthMin, ...subcommands.map(({ name }) => name.length));
  const list = (title: string, listed: readonly Command[]): string =>
    `\n\n${title}${listed.map(({ name, spec }) => `\n  ${name.padEnd(width)} ${spec.short}`).join("")}`;
  const groups = command.parent === undefined ? command.style.groups : undefined;
  if (groups === undefined) return list("Available Commands:", subcommands);
  return Object.entries(groups)
    .map(([group, title]) =>
      list(
        title,
        subcommands.filter(({ spec }) => spec.group === group),
      ),
    )
    .join("");
}
