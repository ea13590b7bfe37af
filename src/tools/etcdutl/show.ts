/** etcdutl's global flags, and printing in the output format selected by --write-out. */
import {
  CommandError,
  durationFlag,
  ExitCode,
  print,
  tableText,
  stringFlag,
  type Invocation,
  type Flags,
} from "../cli/index.js";

export const globalFlags = {
  timeout: durationFlag("Time to wait for another process to release the database. 0 means no limit", 10_000, "10s"),
  "write-out": stringFlag("Output format: simple, json, fields or table", "simple", {
    short: "w",
    choices: ["fields", "json", "protobuf", "simple", "table"],
  }),
};

interface FormattedResult {
  readonly titles: readonly string[];
  readonly rows: readonly (readonly string[])[];
  readonly fields: string;
  readonly json: string;
}

export function show({ flagSet }: Invocation<Flags>, { titles, rows, fields, json }: FormattedResult): void {
  const format = flagSet.values(globalFlags)["write-out"];
  switch (format) {
    case "simple":
      return print(rows.map((row) => `${row.join(", ")}\n`).join(""));
    case "fields":
      return print(fields);
    case "json":
      return print(`${json}\n`);
    case "table":
      return print(tableText(titles, rows));
    default: {
      const text = format === "protobuf" ? "protobuf not supported as output format" : "unsupported output format";
      throw new CommandError(ExitCode.BadFeature, text);
    }
  }
}
