/**
 * Generates the parts of docs/ that come from tables in the code: options, commands, RPCs and metrics. It also
 * generates the reference and the API reports of the client library from its types.
 *
 *   node dist/scripts/generate-docs.js              updates docs/
 *   node dist/scripts/generate-docs.js --check      exits with 1 if docs/ is out of date
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { servedMethods } from "../src/api/grpc/methods.js";
import { packageRoot } from "../src/platform/base/index.js";
import { options, type OptionName } from "../src/platform/config/index.js";
import { definitions, type MetricDefinition } from "../src/platform/metrics/index.js";
import { commandReference } from "./command-reference.js";
import { readDeclarations } from "./library/declarations.js";
import { apiReport, referenceSections } from "./library/reference.js";

const sectionTitles = {
  member: "Member",
  clustering: "Clustering",
  security: "Security",
  auth: "Auth",
  monitoring: "Monitoring",
  logging: "Logging",
  tracing: "Tracing",
  backup: "Backup",
  features: "Features",
  unsafe: "Unsafe",
} as const;

interface Row {
  readonly name: OptionName;
  readonly section: keyof typeof sectionTitles;
  readonly help: string;
  readonly defaultText: string;
  readonly note: string;
}

function rows(): Row[] {
  return (Object.keys(options) as OptionName[]).map((name) => {
    const option = options[name];
    // Each option's `print` accepts that option's default, but the type of the whole table cannot express this.
    const print = option.print as (value: unknown) => string;
    const { section, help, noEffect } = option as Pick<typeof option, "section" | "help"> & {
      noEffect?: string;
    };
    return {
      name,
      section,
      help,
      defaultText: print(option.default),
      note: noEffect === undefined ? "" : `no effect: ${noEffect}`,
    };
  });
}

const cell = (text: string): string => text.replaceAll("|", "\\|");

function optionTables(): string {
  const all = rows();
  return Object.entries(sectionTitles)
    .map(([section, title]) => {
      const lines = all
        .filter((row) => row.section === section)
        .map(({ name, defaultText, help, note }) => {
          return `| \`${name}\` | ${defaultText === "" ? "" : `\`${cell(defaultText)}\``} | ${cell(help)} | ${note} |`;
        });
      return `## ${title}\n\n| Option | Default | Description | Notes |\n|---|---|---|---|\n${lines.join("\n")}\n`;
    })
    .join("\n");
}

/** Returns the table of services and their methods, under the names that etcd uses. */
function rpcTable(): string {
  const services = [...new Set(servedMethods.map(({ service }) => service))];
  const names = (service: string): string =>
    servedMethods
      .filter((method) => method.service === service)
      .map(({ name }) => name)
      .join(", ");
  const lines = services.map((service) => `| \`${service}\` | ${names(service)} |`);
  return `| Service | Methods |\n|---|---|\n${lines.join("\n")}\n`;
}

/** Returns the table of the metrics that etcd lacks. */
function metricTable(): string {
  const lines = Object.entries<MetricDefinition>(definitions)
    .filter(([, { isExtension }]) => isExtension)
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, { kind, labels = [], help }]) => {
      return `| \`${name}\` | ${kind} | ${labels.map((label) => `\`${label}\``).join(", ")} | ${cell(help)} |`;
    });
  return `| Metric | Type | Labels | Meaning |\n|---|---|---|---|\n${lines.join("\n")}\n`;
}

/**
 * The generated sections: the page, the name in its marker comments, and the function that generates the text between
 * the markers.
 */
const parts: readonly (readonly [page: string, mark: string, make: () => string])[] = [
  ["configuration", "options", optionTables],
  ["commands", "commands", commandReference],
  ["clients", "rpcs", rpcTable],
  ["monitoring", "metrics", metricTable],
];

/** Returns the page with the text between its markers replaced by `part`. */
function generate(page: string, mark: string, part: string): string {
  const marks = new RegExp(`(<!-- generated: ${mark} -->\\n)[\\s\\S]*?(<!-- end -->)`);
  if (!marks.test(page)) throw new Error(`no markers found for ${mark}`);
  return page.replace(marks, (_, open: string, close: string) => `${open}\n${part}\n${close}`);
}

/** Writes a file, or with --check reports it if it differs. `path` is relative to the repository. */
function update(path: string, make: (current: string) => string): void {
  const file = join(packageRoot(), path);
  const current = readFileSync(file, "utf8");
  const wanted = make(current);
  if (!process.argv.includes("--check")) writeFileSync(file, wanted);
  else if (wanted !== current) {
    process.stderr.write(`${path} is out of date; run: npm run generate\n`);
    process.exitCode = 1;
  }
}

for (const [name, mark, make] of parts) update(`docs/${name}.md`, (page) => generate(page, mark, make()));
for (const [{ name, directory }, declarations] of readDeclarations()) {
  update("docs/client-reference.md", (page) => generate(page, name, referenceSections(declarations)));
  update(`${directory}/api-report.txt`, () => apiReport(declarations));
}
