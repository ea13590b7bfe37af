/**
 * Small utilities that any directory may use and that import no other directory: assertions, entry batches, byte
 * helpers, seeded randomness, logging and clocks, Go-compatible formatting and parsing, network addresses, and thread
 * helpers.
 *
 * Thread: any.
 *
 * Invariants: nothing here depends on etcd's server logic. An assertion never depends on bytes from a client, a peer or
 * the disk.
 *
 *   if (index !== lastIndex + 1) fail("log gap", { index, lastIndex });   // fatal; the values are logged
 *   assert(this.#batch === null, "a batch is already open");
 *   const batch = EntryBatch.single({ term, index, type: EntryType.Normal, data });
 *   const copy = copyOf(inbox, start, end);                               // not `slice`: a Buffer's returns a view
 *   const prng = new SeededPrng(seed);                                    // reproducible in a simulation
 *   logger.warn("waiting for the disk", { took: durationText(ms) });      // a constant message, and fields
 */
export {
  addonFile,
  addonMissingText,
  addonName,
  addonPackage,
  addonPlatform,
  addonPlatforms,
  lmdbAddonFile,
  packageRoot,
} from "./addon-file.js";
export {
  AddressError,
  authorityOf,
  canonicalHost,
  endpointUrl,
  joinHostPort,
  parseEndpoint,
  parseEtcdUrl,
  portMax,
  splitHostPort,
  splitUrl,
  tryParse,
  withoutZone,
  type Endpoint,
  type EtcdUrl,
  type HostPort,
} from "./address.js";
export { AlarmBoard } from "./alarm-board.js";
export { assert, AssertionError, fail } from "./assert.js";
export { ByteSlab } from "./byte-slab.js";
export { cgroupCpuLimit, cgroupMemoryLimit, readIfPresent } from "./cgroup-limits.js";
export { bufferBytes, memoryBudget, memoryLimitBytesMin, setMemoryLimit } from "./memory-budget.js";
export { compareBytes, copyOf, isOpenEnd, latin1Of } from "./bytes.js";
export {
  addressesOf,
  connectTcp,
  dialTcp,
  headStartMs,
  isIpAddress,
  reachableAddress,
  reachableLookup,
} from "./dial.js";
export { EntryBatch, EntryType, normalEntryTypes } from "./entry-batch.js";
export { clampToSafeInteger, parseGoDuration, parseGoInteger } from "./go-numbers.js";
export { GrowableBuffer } from "./growable-buffer.js";
export { parseTime, TimeError } from "./parse-time.js";
export { shellWord } from "./shell-word.js";
export { encodingOf } from "./text-encoding.js";
export { goJsonString, quoteByte, quoteBytes, quoteText, runeLength } from "./go-text.js";
export type { Environment } from "./environment.js";
export { hashOfBytes, KeyBytes } from "./key-bytes.js";
export { hasPrefix, childPrefixLength, prefixEnd, PrefixMap, type PrefixEntry } from "./key-prefix.js";
export { LogSampler } from "./log-sampler.js";
export { bytesText, clockText, durationText, nowMs, type Clock } from "./log-text.js";
export { createLogger, isLogLevel, LogOutputError, type LogLevel, type RootLogger } from "./pino-logger.js";
export { Fifo, SerialQueue } from "./queues.js";
export { cleanUpRotatedFiles, type Rotation } from "./rotating-file.js";
export { silentLogger, type LogFields, type Logger } from "./logger.js";
export { SeededPrng, splitMix32, Xoshiro128, type Prng } from "./prng.js";
export { ascending, sortInSlices } from "./sort-in-slices.js";
export { copyPrivately, keepOwner, linkOrCopy, syncPath, syncPathAsync } from "./files.js";
export { readWritten, removeDurably, writeDurably } from "./marker-files.js";
export { openErrorText, systemErrorText, systemReason, withGoSystemErrors } from "./system-reason.js";
export { isTypoOf, suggestionText } from "./typo.js";
export { lineTable, sourceLocation, sourceStack, type SourceLocation } from "./source-lines.js";
export { cpuIntervalMs, profileThread, sampleHeap, type ProfileRequest, type ThreadProfile } from "./thread-profile.js";
export {
  prestartThread,
  checkRoomForThreads,
  heapLimits,
  leaveRemovedDirectory,
  nameThread,
  acquireThread,
  startThread,
  threadFile,
  threadTask,
} from "./threads.js";
export { timerMsMax } from "./timers.js";
export { writeChunks } from "./write-chunks.js";
export { heaviestOf, HeavyHitters } from "./heavy-hitters.js";
