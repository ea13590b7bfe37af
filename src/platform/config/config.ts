/**
 * Builds and validates the `Config`: a frozen object with one camelCase property per option. Defaults that depend on
 * other options are filled in before validation.
 */
import { isIP } from "node:net";
import { normalize as normalizePath, resolve } from "node:path";
import { durationText, timerMsMax, type EtcdUrl } from "../base/index.js";
import { autoCompactionRule } from "./auto-compaction.js";
import { cipherSuitesError } from "./cipher-suites.js";
import { hasFeature, normalizeGates } from "./feature-gates.js";
import { addressText } from "./go-url.js";
import { type Option } from "./kinds.js";
import { logRotation, readRotation } from "./log-rotation.js";
import { options, type OptionName } from "./options.js";
import { requestRates } from "./request-rates.js";

type CamelCase<S extends string> = S extends `${infer Head}-${infer Tail}`
  ? `${Head}${Capitalize<CamelCase<Tail>>}`
  : S;
type ValueOf<O> = O extends Option<infer T> ? T : never;
type Options = typeof options;

/** The values of all options. */
export type Config = { readonly [Name in OptionName as CamelCase<Name>]: ValueOf<Options[Name]> };

/** Parsed but not yet validated values, by flag name. An absent option has its default. */
export type OptionValues = ReadonlyMap<OptionName, unknown>;

/**
 * The configuration is invalid. As in etcd, the message is logged with `failed to verify flags`, and the exit code is
 * 1.
 */
export class ConfigError extends Error {
  override readonly name = "ConfigError";
}

const electionMsMax = 50_000;
/** Minimum interval between watch progress notifications. */
const progressMsMin = 100;
const bcryptCostMin = 4;
const bcryptCostMax = 31;
const tracedPerMillionMax = 1_000_000;

function camelCase(name: string): string {
  return name.replace(/-([a-z0-9])/g, (_, letter: string) => letter.toUpperCase());
}

/** Fills in defaults and validates the configuration. Throws ConfigError with etcd's message. */
export function makeConfig(given: OptionValues): Config {
  const values: Record<string, unknown> = {};
  for (const name of Object.keys(options) as OptionName[])
    values[camelCase(name)] = given.get(name) ?? options[name].default;
  // The cast is safe because the loop has set one property per option, each of that option's type.
  const config = values as { -readonly [K in keyof Config]: Config[K] };
  if (config.dataDir === "") config.dataDir = `${config.name}.etcd`;
  config.featureGates = normalizeGates(config.featureGates);
  normalize(config);
  resolveOuterPaths(config);
  if (!given.has("initial-cluster")) config.initialCluster = defaultInitialCluster(config);
  validateConfig(config, given);
  return Object.freeze(config);
}

/** Replaces zero or out-of-range values that etcd also corrects instead of rejecting. */
function normalize(config: { -readonly [K in keyof Config]: Config[K] }): void {
  if (config.snapshotCount === 0) config.snapshotCount = options["snapshot-count"].default;
  if (config.snapshotCatchupEntries === 0) config.snapshotCatchupEntries = options["snapshot-catchup-entries"].default;
  if (config.backendBatchLimit === 0) config.backendBatchLimit = 10_000;
  if (config.warningUnaryRequestDuration === 0)
    config.warningUnaryRequestDuration = options["warning-unary-request-duration"].default;
  if (config.bcryptCost < bcryptCostMin || config.bcryptCost > bcryptCostMax)
    config.bcryptCost = options["bcrypt-cost"].default;
  // These go to timers as they are. The other durations are compared with a clock.
  for (const name of ["raftReadTimeout", "backendBatchInterval", "compactionSleepInterval"] as const)
    config[name] = Math.min(config[name], timerMsMax);
  config.raftReadTimeout = Math.max(config.raftReadTimeout, options["raft-read-timeout"].default);
  const { watchProgressNotifyInterval: progressMs } = config;
  if (progressMs !== 0) config.watchProgressNotifyInterval = progressMs < 0 ? 0 : Math.max(progressMs, progressMsMin);
}

/**
 * Makes the paths that lead out of the working directory absolute. Their files outlive that directory, which the member
 * leaves once it has been removed.
 */
function resolveOuterPaths(config: Record<string, unknown> & { logOutputs: readonly string[] }): void {
  const resolved = (path: string): string => (normalizePath(`${path}/`).startsWith("../") ? resolve(path) : path);
  for (const [name, value] of Object.entries(config))
    if (typeof value === "string" && /(Dir|File|^auditLog|^backupTo)$/.test(name)) config[name] = resolved(value);
  config.logOutputs = config.logOutputs.map(resolved);
}

/** Returns the default --initial-cluster. As in etcd, a member with the default name uses the default peer URL. */
function defaultInitialCluster({ name, initialAdvertisePeerUrls }: Config): string {
  const isNamed = name !== options.name.default;
  const urls = isNamed ? initialAdvertisePeerUrls : options["initial-advertise-peer-urls"].default;
  return urls.map(({ text }) => `${name || options.name.default}=${text}`).join(",");
}

function validateConfig(config: Config, given: OptionValues): void {
  checkLogging(config);
  checkBindable(listenersOf(config));
  checkHttpUrls(config);
  checkAdvertised(config);
  checkDiscovery(config, given);
  checkWaitForPeers(config);
  if (config.serveAsLearner && config.rejoinAfterLoss)
    throw new ConfigError("--serve-as-learner cannot be used with --rejoin-after-loss, which promotes a learner");
  if (config.forceNewClusterKeepWal && !config.forceNewCluster)
    throw new ConfigError("--force-new-cluster-keep-wal requires --force-new-cluster");
  checkTicks(config);
  if (config.advertiseClientUrls.length === 0)
    throw new ConfigError("--advertise-client-urls is required when --listen-client-urls is set explicitly");
  checkValues(config);
  checkCertificates(config);
  checkBackup(config);
  checkBackupEncryption(config);
  checkFeatures(config);
  checkTracing(config);
}

/** Requires listen URLs to have an IP address or localhost. What a DNS name resolves to could change after binding. */
function checkBindable(urls: readonly EtcdUrl[]): void {
  for (const { scheme, hostname, text } of urls) {
    if (scheme.startsWith("unix") || hostname === "localhost") continue;
    if (isIP(hostname) === 0 || hostname.includes("%"))
      throw new ConfigError(`expected IP in URL for binding (${text})`);
  }
}

function checkHttpUrls({ listenClientUrls, listenClientHttpUrls }: Config): void {
  const grpcAddresses = new Set(listenClientUrls.map(addressText));
  const duplicate = listenClientHttpUrls.find((url) => grpcAddresses.has(addressText(url)));
  if (duplicate !== undefined) {
    throw new ConfigError(
      `cannot bind both --listen-client-urls and --listen-client-http-urls on the same url ${duplicate.text}`,
    );
  }
}

function checkAdvertised({ initialAdvertisePeerUrls, advertiseClientUrls }: Config): void {
  const checks = [
    [initialAdvertisePeerUrls, "--initial-advertise-peer-urls", 'must be "host:port"'],
    [
      advertiseClientUrls,
      "--advertise-client-urls",
      'must be in the format "host:port", "unix:/path/to/socket" or "unixs:/path/to/socket"',
    ],
  ] as const;
  for (const [urls, flag, rule] of checks) {
    const hostless = urls.find(({ scheme, hostname }) => !scheme.startsWith("unix") && hostname === "");
    if (hostless === undefined) continue;
    const all = JSON.stringify(urls.map(({ text }) => text).join(","));
    throw new ConfigError(`${flag} ${all} ${rule} (unexpected empty host (${hostless.text}))`);
  }
}

function checkDiscovery(config: Config, given: OptionValues): void {
  const { discoveryFallback, discoveryToken, discoveryEndpoints, discoverySrv } = config;
  const hasInitialCluster = given.has("initial-cluster") && config.initialCluster !== "";
  if ([hasInitialCluster, discoverySrv !== "", discoveryEndpoints.length > 0].filter(Boolean).length > 1) {
    throw new ConfigError(
      'multiple discovery or bootstrap flags are set. Choose one of "initial-cluster", "discovery-endpoints" or "discovery-srv"',
    );
  }
  if (discoveryFallback === "proxy")
    throw new ConfigError(`v2 proxy is deprecated, and --discovery-fallback can't be configured as "proxy"`);
  if ((discoveryToken === "") !== (discoveryEndpoints.length === 0))
    throw new ConfigError("both --discovery-token and --discovery-endpoints must be set");
}

function checkWaitForPeers(config: Config): void {
  const { waitForPeers, rejoinAfterLoss, preVote, discoveryToken, checkMembership, expectedHistory } = config;
  if (!/^(any|[\da-f]+(,[\da-f]+)*)?$/.test(expectedHistory))
    throw new ConfigError('--expected-history must be "any" or comma-separated hexadecimal IDs');
  if (expectedHistory !== "" && !checkMembership)
    throw new ConfigError("--expected-history requires --check-membership");
  if (checkMembership && (!waitForPeers || config.discoverySrv !== ""))
    throw new ConfigError("--check-membership requires --wait-for-peers and --initial-cluster");
  if (!waitForPeers) return;
  if (!rejoinAfterLoss) throw new ConfigError("--wait-for-peers requires --rejoin-after-loss");
  // Without pre-vote, a founder's term rises although it has no quorum, and its peers would never join it.
  if (!preVote) throw new ConfigError("--wait-for-peers requires --pre-vote");
  if (discoveryToken !== "") throw new ConfigError("--wait-for-peers cannot be used with --discovery-token");
}

function checkTicks({ heartbeatInterval, electionTimeout }: Config): void {
  if (heartbeatInterval <= 0) throw new ConfigError(`--heartbeat-interval must be >0 (set to ${heartbeatInterval}ms)`);
  if (electionTimeout <= 0) throw new ConfigError(`--election-timeout must be >0 (set to ${electionTimeout}ms)`);
  if (5 * heartbeatInterval > electionTimeout) {
    throw new ConfigError(
      `--election-timeout[${electionTimeout}ms] should be at least as 5 times as --heartbeat-interval[${heartbeatInterval}ms]`,
    );
  }
  if (electionTimeout > electionMsMax) {
    throw new ConfigError(
      `--election-timeout[${electionTimeout}ms] is too long, and should be set less than ${electionMsMax}ms`,
    );
  }
}

function listenersOf(config: Config): readonly EtcdUrl[] {
  const { listenPeerUrls, listenClientUrls, listenClientHttpUrls, listenMetricsUrls } = config;
  return [...listenPeerUrls, ...listenClientUrls, ...listenClientHttpUrls, ...listenMetricsUrls];
}

function checkLogging(config: Config): void {
  const { logger, logFormat, logOutputs } = config;
  if (logger !== "zap") throw new ConfigError(`unknown logger option ${JSON.stringify(logger)}`);
  if (logFormat !== "json" && logFormat !== "console")
    throw new ConfigError(`unknown log format: ${logFormat}, supported values json, console`);
  if (logOutputs.length === 0) throw new ConfigError('open sink "": open : no such file or directory');
  if (logOutputs.length > 1 && logOutputs.includes("default"))
    throw new ConfigError('multi logoutput for "default" is not supported yet');
  checkParses(() => logRotation(config));
  checkParses(() => readRotation(config.auditRotationConfigJson));
  if (logOutputs.length > 1 && logOutputs.includes("systemd/journal")) {
    const given = logOutputs.map((output) => JSON.stringify(output)).join(" ");
    throw new ConfigError(
      `running with systemd/journal but other '--log-outputs' values ([${given}]) are configured with 'default'; override 'default' value with something else`,
    );
  }
}

/** Checks the keywords, formats and ranges that etcd validates only after all options have been read. */
function checkValues(config: Config): void {
  const { autoCompactionMode, compactHashCheckTime } = config;
  if (autoCompactionMode === "") throw new ConfigError("undefined auto-compaction-mode");
  if (autoCompactionMode !== "periodic" && autoCompactionMode !== "revision")
    throw new ConfigError(`unknown auto-compaction-mode ${JSON.stringify(autoCompactionMode)}`);
  checkParses(() => autoCompactionRule(config));
  checkParses(() => requestRates(config));
  if (compactHashCheckTime <= 0)
    throw new ConfigError(`--compact-hash-check-time must be >0 (set to ${durationText(compactHashCheckTime)})`);
  checkTlsVersionsAndSuites(config);
}

function checkTlsVersionsAndSuites({ tlsMinVersion, tlsMaxVersion, cipherSuites }: Config): void {
  for (const version of [tlsMinVersion, tlsMaxVersion]) {
    if (version !== "" && version !== "TLS1.2" && version !== "TLS1.3") {
      throw new ConfigError(`unexpected TLS version ${JSON.stringify(version)} (must be one of: TLS1.2, TLS1.3)`);
    }
  }
  if (tlsMinVersion === "TLS1.3" && tlsMaxVersion === "TLS1.2")
    throw new ConfigError(`min version (${tlsMinVersion}) is greater than max version (${tlsMaxVersion})`);
  if (tlsMinVersion === "TLS1.3" && cipherSuites.length > 0)
    throw new ConfigError("cipher suites cannot be configured when only TLS1.3 is enabled");
  const problem = cipherSuitesError(cipherSuites);
  if (problem !== undefined) throw new ConfigError(problem);
}

/** Runs `parse` and rethrows any error as a ConfigError. */
function checkParses(parse: () => unknown): void {
  try {
    parse();
  } catch (error) {
    throw new ConfigError((error as Error).message, { cause: error });
  }
}

function checkCertificates(config: Config): void {
  const isSecure = ({ scheme }: EtcdUrl): boolean => scheme === "https" || scheme === "unixs";
  // etcd listens on a unixs:// peer socket without TLS but dials it with TLS, so the scheme does not work there either.
  const unsupported = config.listenPeerUrls.find(({ scheme }) => scheme === "unixs");
  if (unsupported !== undefined)
    throw new ConfigError(`cannot listen on ${unsupported.text}: peer URLs must use http, https or unix`);
  checkAllowedNames(config.peerCertAllowedCn, config.peerCertAllowedHostname);
  checkAllowedNames(config.clientCertAllowedCn, config.clientCertAllowedHostname);
  const peerUrl = config.listenPeerUrls.find(isSecure);
  if (peerUrl !== undefined && config.peerCertFile + config.peerKeyFile === "" && !config.peerAutoTls) {
    throw new ConfigError(`cannot listen on TLS for ${addressText(peerUrl)}: KeyFile and CertFile are not presented`);
  }
  if (config.certFile + config.keyFile !== "" || config.autoTls) return;
  const url = [...config.listenClientUrls, ...config.listenClientHttpUrls].find(isSecure);
  if (url !== undefined) {
    throw new ConfigError(
      `TLS key/cert (--cert-file, --key-file) must be provided for client url ${url.text} with HTTPS scheme`,
    );
  }
  if (config.listenMetricsUrls.some(isSecure))
    throw new ConfigError("client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url");
}

/** A shell expands `~` neither after `--flag=` nor in a unit or a configuration file. */
function checkBackup({ backupTo }: Config): void {
  if (backupTo.startsWith("~"))
    throw new ConfigError(`--backup-to ${JSON.stringify(backupTo)} begins with an unexpanded ~; use an absolute path`);
}

function checkBackupEncryption({ backupTo, backupS3Sse, backupS3SseKmsKeyId }: Config): void {
  if (backupS3Sse === "AES256" && backupS3SseKmsKeyId !== "")
    throw new ConfigError("--backup-s3-sse-kms-key-id cannot be combined with --backup-s3-sse=AES256");
  // Ignoring the request would store backups unencrypted.
  if ((backupS3Sse !== "" || backupS3SseKmsKeyId !== "") && backupTo !== "" && !backupTo.startsWith("s3://"))
    throw new ConfigError(
      "server-side encryption requires an s3:// destination; use --backup-encryption-key-file for a directory",
    );
}

function checkTracing({ enableDistributedTracing, distributedTracingSamplingRate: rate }: Config): void {
  if (!enableDistributedTracing || (rate >= 0 && rate <= tracedPerMillionMax)) return;
  const bound = rate < 0 ? "positive" : `less than ${tracedPerMillionMax}`;
  // The misspelling is etcd's.
  throw new ConfigError(`distributed tracing configurition is not valid: (tracing sampling rate must be ${bound})`);
}

function checkAllowedNames(commonNames: readonly string[], hostnames: readonly string[]): void {
  if (commonNames.length === 0 || hostnames.length === 0) return;
  const [cns, hosts] = [commonNames, hostnames].map((names) => JSON.stringify(names));
  throw new ConfigError(`AllowedCNs and AllowedHostnames are mutually exclusive (cns=${cns}, hostnames=${hosts})`);
}

function checkFeatures(config: Config): void {
  if (hasFeature(config, "LeaseCheckpointPersist") && !hasFeature(config, "LeaseCheckpoint"))
    throw new ConfigError(
      "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint",
    );
}

/** Returns the non-secret option values by flag name, for the startup log line. */
export function printConfig(config: Config): Record<string, unknown> {
  const printed: Record<string, unknown> = {};
  for (const name of Object.keys(options) as OptionName[]) {
    const { logged, secret } = options[name] as Option<unknown>;
    if (secret !== true) printed[name] = logged(config[camelCase(name) as keyof Config]);
  }
  return printed;
}
