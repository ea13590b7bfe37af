/** The response of GET /members/maintenance, an etcd-ts extension, and its JSON encoding. */

export interface StorageSize {
  /** Size of the database file, which is what the quota limits. */
  readonly totalBytes: number;
  /** Negative if the quota is disabled. */
  readonly quotaBytes: number;
}

/** The state of a member that its peers need for automatic maintenance. */
export interface MaintenanceReport extends StorageSize {
  readonly memberId: bigint;
  /** 0n if the member knows no leader. */
  readonly leaderId: bigint;
  readonly appliedIndex: number;
  readonly isDiskLow: boolean;
  /** Whether --auto-maintenance is set. */
  readonly isEnabled: boolean;
  /** Whether the member is waiting for its turn to defragment, or may be once it has finished a compaction. */
  readonly isDue: boolean;
  /** Whether the member is defragmenting, or about to. */
  readonly isActive: boolean;
}

export function formatMaintenanceReport(report: MaintenanceReport): string {
  return JSON.stringify({ ...report, memberId: String(report.memberId), leaderId: String(report.leaderId) });
}

/** Throws if a field is missing or has the wrong type. */
export function parseMaintenanceReport(fields: Readonly<Record<string, unknown>>): MaintenanceReport {
  const invalid = (name: string): never => {
    throw new Error(`invalid maintenance report: ${name}`);
  };
  const id = (name: string, value = fields[name]): bigint =>
    typeof value === "string" ? BigInt(value) : invalid(name);
  const number = (name: string, value = fields[name]): number => (typeof value === "number" ? value : invalid(name));
  const flag = (name: string, value = fields[name]): boolean => (typeof value === "boolean" ? value : invalid(name));
  return {
    memberId: id("memberId"),
    leaderId: id("leaderId"),
    appliedIndex: number("appliedIndex"),
    totalBytes: number("totalBytes"),
    quotaBytes: number("quotaBytes"),
    isDiskLow: flag("isDiskLow"),
    isEnabled: flag("isEnabled"),
    isDue: flag("isDue"),
    isActive: flag("isActive"),
  };
}
