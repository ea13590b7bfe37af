/** Error classes of the WAL. `native/core/src/wal/error.rs` uses the same names. */

/** Base class of all WAL errors. */
export class WalError extends Error {
  override readonly name: string = "WalError";
}

/** A file operation failed. */
class WalIoError extends WalError {
  override readonly name = "WalIoError";
  /** Whether the disk is full or the user's disk quota is exhausted. */
  readonly noSpace: boolean;

  constructor(message: string, noSpace: boolean) {
    super(message);
    this.noSpace = noSpace;
  }
}

/** The WAL is corrupt, so acknowledged entries may be missing. The files were left unchanged. */
export class WalCorruptError extends WalError {
  override readonly name = "WalCorruptError";
  /** File name of the segment. */
  readonly segment: string;
  readonly offset: number;
  readonly reason: string;

  constructor(message: string, place: { segment: string; offset: number; reason: string }) {
    super(message);
    this.segment = place.segment;
    this.offset = place.offset;
    this.reason = place.reason;
  }
}

/** Another process has the WAL open. */
export class WalLockedError extends WalError {
  override readonly name = "WalLockedError";
}

/** The directory contains no WAL. */
export class WalAbsentError extends WalError {
  override readonly name = "WalAbsentError";
}

/** A WAL cannot be created because one already exists. */
export class WalExistsError extends WalError {
  override readonly name = "WalExistsError";
}

/** The caller tried to append records that a correct member never writes. */
export class WalInvalidError extends WalError {
  override readonly name = "WalInvalidError";
}

interface SerializedWalError {
  readonly name: string;
  readonly message: string;
  readonly segment: string;
  readonly offset: number;
  readonly reason: string;
  readonly noSpace: boolean;
}

/** Converts the addon's error text, which is normally JSON, to the matching error class. */
export function walErrorOf(text: string): WalError {
  if (!text.startsWith("{")) return new WalError(text);
  const parsed = JSON.parse(text) as SerializedWalError;
  switch (parsed.name) {
    case "WalIoError":
      return new WalIoError(parsed.message, parsed.noSpace);
    case "WalCorruptError":
      return new WalCorruptError(parsed.message, parsed);
    case "WalLockedError":
      return new WalLockedError(parsed.message);
    case "WalAbsentError":
      return new WalAbsentError(parsed.message);
    case "WalExistsError":
      return new WalExistsError(parsed.message);
    case "WalInvalidError":
      return new WalInvalidError(parsed.message);
    default:
      return new WalError(parsed.message);
  }
}
