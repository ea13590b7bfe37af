/**
 * Parses and formats versions as etcd does: "3.7.5" for a server, "3.7.0" for a cluster or storage, "3.7" in log
 * output.
 */

export interface Version {
  readonly major: number;
  readonly minor: number;
  readonly patch: number;
}

/** The etcd version whose API this server is compatible with. */
export const serverVersionText = "3.7.5";

/** Parses "X.Y.Z", ignoring a suffix that starts with "-" or "+". Returns undefined if the string is not a version. */
export function parseVersion(text: string): Version | undefined {
  const match = /^(\d+)\.(\d+)\.(\d+)(?:[-+].*)?$/.exec(text);
  return match === null ? undefined : { major: Number(match[1]), minor: Number(match[2]), patch: Number(match[3]) };
}

/** Formats a version as major.minor, for example "3.7.0" as "3.7". */
export function clusterVersionText(version: Version): string {
  return `${version.major}.${version.minor}`;
}

/** Compares by major, then minor version. Returns a negative number, zero or a positive number. */
export function compareMajorMinor(a: Version, b: Version): number {
  return a.major - b.major || a.minor - b.minor;
}
