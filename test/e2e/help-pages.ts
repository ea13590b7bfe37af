/**
 * Splits help pages into the interface, which must match etcd's, and the descriptions, which must be our own words.
 */
import type { Command } from "../../src/tools/cli/index.js";
import type { ProgramResult } from "./pair.js";

/** A flag's line: its names and type, its description, and its default. */
const flagLine = /^( +(?:-\w, )?--[\w-]+(?: \w+)?) {2,}.*?( \(default \S+\))?$/gm;

/** Reduces a usage text to the command's path, its subcommands, and its flags with their types and defaults. */
const outline = (usage: string): string =>
  usage
    .replace(/\netcd-ts extension (commands|flags):\n.*/s, "")
    .replace(/^Examples:\n(?:(?: .*)?\n)*/m, "")
    .replace(/^Usage:\n(?: .*\n)+/, (lines) => lines.replace(/(?<=\S) [<[-].*/g, ""))
    .replace(/^(?!Usage:)\S.*\n((?: {2}[a-z].*\n)+)/gm, (_, list: string) => list.replace(/(?<=\S) .*/g, ""))
    .replace(flagLine, "$1$2")
    .replace(/^(Use|Run) ".*\n/gm, "");

/** Removes the descriptions and extensions from any help page in a command's output. Error messages remain. */
export const withoutDescriptions = ({ stdout, stderr, code }: ProgramResult): ProgramResult => {
  // `etcdctl options` prints flags without a usage line.
  const start = stdout.search(/^(Usage:\n| +(-\w, )?--\w)/m);
  return {
    stdout: start === -1 ? stdout : outline(stdout.slice(start)),
    stderr: stderr.replace(/^Usage:\n.*/ms, outline),
    code,
  };
};

/** Returns the arguments that select each listed command that etcd also has, starting with `command` itself. */
export const sharedCommands = (command: Command): string[][] => [
  command.path.split(" ").slice(1),
  ...command.listedCommands.flatMap(sharedCommands),
];

/** Returns the sentences of a help page as lowercase words, without syntax such as flags and feature gates. */
const sentencesOf = (page: string): string[] =>
  page
    .replace(/^Usage:\n(?: .*\n)+/gm, "")
    .replace(/ \(default \S+\)$/gm, "")
    .split(/\n| {2,}|[.;] /)
    .filter((text) => !/^-|=true\|false|\betcd(ctl|utl) completion \w/.test(text))
    .map((text) => (text.toLowerCase().match(/[\w-]+/g) ?? []).join(" "));

/** Returns the sentences of four or more words in etcd's help that also occur in ours, alone or within a longer one. */
export const copiedSentences = ({ ours, etcd }: { ours: string; etcd: string }): string[] => {
  const own = ` ${sentencesOf(ours).join(" \n ")} `;
  return [...new Set(sentencesOf(etcd))].filter((text) => text.split(" ").length >= 4 && own.includes(` ${text} `));
};
