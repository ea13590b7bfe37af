/** Decides what a member does about data with which it cannot start. Pure. */
import type { Config } from "../../platform/config/index.js";
import { StoreCorruptError } from "../../storage/backend/index.js";
import { WalCorruptError } from "../../storage/wal/index.js";
import { LogLossError } from "../disk/data-access.js";
import { configuredPeers } from "./repair.js";

/** `isQuarantined` is called only for an error that shows the data directory to be readable. */
export function recoveryFrom(
  error: unknown,
  config: Config,
  isQuarantined: () => boolean,
): "repair" | "rejoin" | "exit" {
  const needsNewId = error instanceof LogLossError || error instanceof WalCorruptError;
  const isRecoverable = needsNewId ? config.rejoinAfterLoss : error instanceof StoreCorruptError;
  if (!isRecoverable) return "exit";
  // In each of these cases, the member's data may exist nowhere else.
  if (config.forceNewCluster || configuredPeers(config).length === 0 || isQuarantined()) return "exit";
  return needsNewId ? "rejoin" : "repair";
}
