/**
 * Writes the parts of docs/ that come from tables in the code: options, RPCs and metrics.
 *
 *   node dist/scripts/generate-docs.js              writes them
 *   node dist/scripts/generate-docs.js --check      exits 1 when docs/ is not what would be written
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { servedMethods } from "../src/api/grpc/methods.js";
import { packageRoot } from "../src/platform/base/index.js";
import { options, type OptionName } from "../src/platform/config/index.js";
import { definitions, type MetricName } from "../src/platform/metrics/index.js";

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
    // One option's own print takes its own default; the table as a whole cannot say so.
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

/** Services as etcd's users know them. */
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

function sources(dir: string): string[] {
  return readdirSync(dir, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts") && !/\.test(-support)?\.ts$/.test(name) && !name.endsWith("definitions.ts"))
    .map((name) => readFileSync(join(dir, name), "utf8"));
}

/** A metric is there when code names it: `definitions` has all of etcd's. Those of the process are prom-client's. */
function metricList(): string {
  const text = sources(join(packageRoot(), "src")).join("\n");
  const used = (Object.keys(definitions) as MetricName[]).filter(
    (name) => name.startsWith("process_") || text.includes(`"${name}"`),
  );
  return `${used.map((name) => `\`${name}\``).join(", ")}, and Node's own \`nodejs_*\`.\n`;
}

/** Page, name of the marks in it, and what stands between them. */
const parts: readonly (readonly [page: string, mark: string, make: () => string])[] = [
  ["configuration", "options", optionTables],
  ["clients", "rpcs", rpcTable],
  ["monitoring", "metrics", metricList],
];

/** The page with the part between its marks replaced. */
function generate(page: string, mark: string, part: string): string {
  const marks = new RegExp(`(<!-- generated: ${mark} -->\\n)[\\s\\S]*?(<!-- end -->)`);
  if (!marks.test(page)) throw new Error(`no markers found for ${mark}`);
  return page.replace(marks, (_, open: string, close: string) => `${open}\n${part}\n${close}`);
}

for (const [name, mark, make] of parts) {
  const path = join(packageRoot(), "docs", `${name}.md`);
  const page = readFileSync(path, "utf8");
  const wanted = generate(page, mark, make());
  if (!process.argv.includes("--check")) writeFileSync(path, wanted);
  else if (wanted !== page) {
    process.stderr.write(`docs/${name}.md is out of date; run: npm run generate\n`);
    process.exitCode = 1;
  }
}
