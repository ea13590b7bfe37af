/** etcdctl revert --list-deletions: prints the largest deletions, and the command that undoes the largest. */
import { columnsText, printable, printError, textOf } from "../../cli/index.js";
import { isNamespaceName, metadataOf, namespacePath } from "../../kubernetes/index.js";
import { SeriesFinder, type Series } from "./deletion-series.js";
import { reportCoverage, suggestion, visitChanges } from "./listing.js";
import { keysText } from "./revert-keys.js";
import type { Run } from "./run.js";
import { kubernetesPrefix } from "./selection.js";
import type { Coverage } from "./stored-events.js";

const shownMax = 20;

interface Findings {
  /** The largest series, largest first. */
  largest: Series[];
  seriesCount: number;
  hasOverwrites: boolean;
  /** The key of the Kubernetes namespace that was deleted last. */
  namespaceKey?: string;
}

async function search(run: Run): Promise<Findings & { coverage: Coverage }> {
  const found: Findings = { largest: [], seriesCount: 0, hasOverwrites: false };
  const finder = new SeriesFinder(run.selection.prefix, (series) => {
    found.seriesCount++;
    found.largest = [series, ...found.largest].sort((a, b) => b.keys - a.keys).slice(0, shownMax);
  });
  const coverage = await visitChanges(run, (event) => {
    const [key, metadata] = [textOf(event.key), metadataOf(event.value)];
    // The writes to a terminating object are part of its deletion.
    if (metadata?.isTerminating !== true) {
      finder.add(key, event);
      found.hasOverwrites ||= event.version > 1 && event.lease === 0n;
    } else if (metadata.kind === "Namespace") found.namespaceKey = key;
  });
  finder.end();
  return { ...found, coverage };
}

/** Returns the deepest directory that holds all keys of a series, or the command's prefix if that is longer. */
function prefixOf({ selection: { prefix, namespace } }: Run, { commonPrefix }: Series): string {
  const directory = commonPrefix.slice(0, commonPrefix.lastIndexOf("/") + 1);
  return namespace === "" && directory.length > prefix.length ? directory : prefix;
}

/** Returns the revision before a series, unless reverting to it could lose a write that preceded the accident. */
function revertToOf({ firstRevision, lastRevision, hasPuts }: Series, { gaps }: Coverage): number | null {
  const hasGap = gaps.some(({ first }) => firstRevision < first && first < lastRevision);
  return hasPuts || hasGap ? null : firstRevision - 1;
}

function namespaceAdvice(run: Run, { namespaceKey = "" }: Findings): string {
  const name = namespaceKey.slice(namespaceKey.lastIndexOf("/") + 1);
  const { prefix, namespace } = run.selection;
  if (isNamespaceName(name) && namespaceKey.endsWith(`/${namespacePath(name)}`)) {
    const args = namespace === "" ? ["--namespace", name] : [];
    const command = suggestion(run, namespaceKey.slice(0, -namespacePath(name).length), ...args);
    return `The Kubernetes namespace ${name} was deleted. To preview its return:\n${command}`;
  }
  // The Namespace objects are outside a longer prefix.
  return prefix.startsWith(kubernetesPrefix) && prefix !== kubernetesPrefix
    ? "If a whole Kubernetes namespace was deleted, use: etcdctl revert --namespace NAME\n"
    : "";
}

/** Returns the commands that the user may want next. None of them writes. */
function advice(run: Run, found: Findings): string {
  const { largest, hasOverwrites } = found;
  let text = namespaceAdvice(run, found);
  const series = largest.findLast(({ keys }) => keys === largest[0]!.keys);
  if (series !== undefined) {
    text += `To preview the return of the largest deletion (${keysText(series.keys)}), and of later ones under its prefix:\n`;
    text += suggestion(run, prefixOf(run, series), "--deleted-since", String(series.firstRevision));
    if (largest.length > 1) text += "If the accident began in another row, use that row's prefix and first revision.\n";
  }
  if (hasOverwrites) text += "Keys were also overwritten. To see when, use --list-changes.\n";
  return text;
}

export async function listDeletions(run: Run): Promise<void> {
  const { coverage, ...found } = await search(run);
  const records = found.largest
    .toSorted((a, b) => a.firstRevision - b.firstRevision)
    .map((series) => ({
      firstRevision: series.firstRevision,
      lastRevision: series.lastRevision,
      time: series.timeMs === undefined ? null : new Date(series.timeMs).toISOString(),
      keys: series.keys,
      firstKey: printable(series.firstKey),
      revertTo: revertToOf(series, coverage),
      prefix: printable(prefixOf(run, series)),
    }));
  const titles = ["first key", "keys", "revisions", "time", "revert to"];
  const rows = records.map(({ firstRevision, lastRevision, time, keys, revertTo, firstKey }) => {
    const revisions = [...new Set([firstRevision, lastRevision])].join("-");
    return [firstKey, keys, revisions, time ?? "unknown", revertTo ?? "none"].map(String);
  });
  if (found.seriesCount > shownMax) printError(`Showing the ${shownMax} largest of ${found.seriesCount} deletions.\n`);
  run.session.display.show({
    simple: () => (rows.length === 0 ? "No deletions were found.\n" : columnsText(titles, rows, Infinity)),
    table: () => ({ titles, rows }),
    json: () => `${JSON.stringify(records)}\n`,
  });
  printError(advice(run, found));
  reportCoverage(run, coverage);
}
