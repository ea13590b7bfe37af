/** The verdict on a disk, which `etcdutl disk-check`, `etcd-bench` and `etcdctl doctor` share. */

/** Limits on the p99 of a WAL sync: the one that an NVMe disk meets, and etcd's requirement for any disk. */
export const syncBudgetMs = { nvme: 1, general: 10 } as const;
/** Number of samples that must lie above a percentile, so that a single outlier does not determine it. */
export const tailSamplesMin = 10;
export const p99SamplesMin = 100 * tailSamplesMin;

/** What each verdict means, the best first. */
export const diskVerdictTexts = {
  fast: `the p99 of WAL syncs is within the NVMe budget of ${syncBudgetMs.nvme} ms`,
  adequate: `the p99 of WAL syncs is within etcd's limit of ${syncBudgetMs.general} ms, but exceeds the NVMe budget of ${syncBudgetMs.nvme} ms`,
  inconclusive: `there are fewer than the ${p99SamplesMin} WAL syncs that a p99 needs`,
  slow: `the p99 of WAL syncs exceeds etcd's limit of ${syncBudgetMs.general} ms`,
} as const;
type DiskVerdict = keyof typeof diskVerdictTexts;

/** The number of WAL syncs, and of those that took longer than each budget. */
export type SyncCounts = Readonly<Record<"samples" | keyof typeof syncBudgetMs, number>>;

export function diskVerdictOf({ samples, nvme, general }: SyncCounts): DiskVerdict {
  // A very slow disk yields too few samples for a p99, but enough to show that more than 1% are over the limit.
  if (general >= tailSamplesMin && general > samples / 100) return "slow";
  if (samples < p99SamplesMin) return "inconclusive";
  return nvme > samples / 100 ? "adequate" : "fast";
}

export function worstDiskVerdict(verdicts: readonly DiskVerdict[]): DiskVerdict {
  return (Object.keys(diskVerdictTexts) as DiskVerdict[]).findLast((each) => verdicts.includes(each)) ?? "inconclusive";
}

/** Counts the syncs in the cumulative buckets of a histogram, in seconds. It interpolates in a bucket, as Prometheus does. */
export function syncCountsOf(buckets: readonly (readonly [bound: number, count: number])[]): SyncCounts {
  const samples = buckets.at(-1)?.[1] ?? 0;
  const above = (ms: number): number => {
    const at = buckets.findIndex(([bound]) => bound >= ms / 1000);
    const [[lower, below], [upper, upTo]] = [buckets[at - 1] ?? [0, 0], buckets[at] ?? [Infinity, 0]];
    return Math.round(samples - below - ((upTo - below) * (ms / 1000 - lower)) / (upper - lower));
  };
  return { samples, nvme: above(syncBudgetMs.nvme), general: above(syncBudgetMs.general) };
}
