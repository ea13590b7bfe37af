/** Generates the `etcd --help` and usage texts from the option table. */
import type { Option, Section } from "./kinds.js";
import { options } from "./options.js";

const titles: Readonly<Record<Section, string>> = {
  member: "Member",
  clustering: "Clustering",
  security: "Security",
  auth: "Auth",
  monitoring: "Monitoring",
  logging: "Logging",
  tracing: "Distributed tracing",
  backup: "Backup",
  features: "Features",
  unsafe: "Unsafe",
};

/** Printed to stderr after a flag error, and at the top of the help. */
export const usageText = `Usage:

  etcd [flags]
    Run one member in the foreground. Without flags, it forms a cluster of its own on localhost:2379.

  etcd --version
    Print which etcd release this build is compatible with, and exit.

  etcd -h | --help
    Show this help.

  etcd --config-file PATH
    Read all options from a YAML or JSON file. Other flags and ETCD_* environment variables are ignored.
    As in etcd, durations in the file are integers, in nanoseconds.
`;

const extensionMark = " (etcd-ts extension)";

/** The names of the flags that etcd lacks. */
export function extensionFlagNames(): string[] {
  return Object.entries(options).flatMap(([name, { help }]) => (help.endsWith(extensionMark) ? [name] : []));
}

function noEffectNote({ noEffect }: Option<unknown>): string {
  return noEffect === undefined ? "" : ` Has no effect in etcd-ts: ${noEffect}.`;
}

function describe(name: string, option: Option<unknown>): string {
  const defaultText = option.print(option.default);
  const head = option.isBoolean && defaultText === "false" ? `  --${name}` : `  --${name} '${defaultText}'`;
  const scopeNote = option.scope === "cluster" ? " Must be the same on all members." : "";
  const lines = (option.lines ?? []).map((line) => `\n    ${line}`).join("");
  return `${head}\n    ${option.help.replace(extensionMark, "")}${scopeNote}${noEffectNote(option)}${lines}`;
}

/** Returns the full help: the usage, etcd's options by section, and then the etcd-ts extensions. */
export function helpText(): string {
  const all = Object.entries(options) as [string, Option<unknown>][];
  const extensions = new Set(extensionFlagNames());
  const block = (title: string, rows: typeof all): string[] =>
    rows.length === 0 ? [] : [`${title}:\n${rows.map(([name, option]) => describe(name, option)).join("\n")}\n`];
  const blocks = [
    ...Object.entries(titles).flatMap(([section, title]) =>
      block(
        title,
        all.filter(([name, option]) => option.section === section && !extensions.has(name)),
      ),
    ),
    ...block(
      "etcd-ts extension flags",
      all.filter(([name]) => extensions.has(name)),
    ),
  ];
  return `${usageText}
Every flag can also be set by an environment variable, such as ETCD_DATA_DIR for --data-dir. Setting both is an error.

${blocks.join("\n")}`;
}
