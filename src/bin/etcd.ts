/**
 * The `etcd` command: parses the arguments, starts one member, and handles signals and exit codes.
 *
 * Exit codes match etcd's: 0 for help and version, 1 for an invalid configuration or a failed start, 2 for a flag that
 * cannot be parsed. On SIGTERM or SIGINT the member shuts down gracefully, and the process then terminates by the same
 * signal.
 *
 * Never call `process.exit` here. It terminates worker threads first, and the lmdb addon aborts if the apply thread is
 * still loading it.
 */
import { arch, platform } from "node:os";
import { DescriptorLimitError, startApi, type Api } from "../api/index.js";
import {
  createLogger,
  isLogLevel,
  LogOutputError,
  memoryBudget,
  memoryLimitBytesMin,
  sampleHeap,
  sourceStack,
  type LogLevel,
  type RootLogger,
} from "../platform/base/index.js";
import {
  ConfigError,
  helpText,
  loadConfig,
  withoutSecrets,
  LoadError,
  logRotation,
  memberAddress,
  printConfig,
  usageText,
  UsageError,
  type Config,
  type ConfigWarning,
} from "../platform/config/index.js";
import { memberIdText, serverVersionText } from "../state/membership/index.js";
import {
  EdgeListenError,
  installCrashHandler,
  exitNow,
  notifyServiceManager,
  scheduleWorkersAsBatch,
  sendDatagram,
  usableCores,
  WalError,
  writeBounded,
} from "../platform/native/index.js";
import { registry } from "../platform/metrics/index.js";
import { listenToPeers, PeerListenError } from "../peer/index.js";
import {
  addServerMetrics,
  BootstrapError,
  checkHost,
  DataDirError,
  type EtcdServer,
  startServer,
  readRootPassword,
  requestTimeoutMs,
  requireAuth,
} from "../server/index.js";
import { CertificateExpiry, openClientTls, openPeerTls, TlsError } from "../platform/tls/index.js";
import { exitBySignal } from "./exit-by-signal.js";
import { productVersion } from "./version.js";

/** Time limit for a graceful shutdown, excluding the wait for calls and the leadership transfer. */
const stopMsMax = 1000;
/** Additional shutdown time per GiB of database, for writing the key index checkpoint. */
const stopMsMaxPerGiB = 10_000;
/** Delay between this member's removal from the cluster and its shutdown, as in etcd. */
const removedDelayMs = 1000;
/** Memory for the child process of a continuous backup, which shares the member's limit. */
const backupProcessBytes = 128 << 20;

/** The log message for each class of startup error. The error itself gives the details. */
const startFailures = [
  [EdgeListenError, "failed to listen"],
  [PeerListenError, "failed to listen"],
  [TlsError, "failed to listen"],
  [DataDirError, "failed to open the data directory"],
  [WalError, "failed to open the data directory"],
  [BootstrapError, "failed to bootstrap the cluster"],
] as const;

const goArch: Readonly<Record<string, string>> = { x64: "amd64", ia32: "386" };

/** Writes all of `text` before returning, even if the reader is slow. */
function print(to: "stdout" | "stderr", text: string): void {
  writeBounded(to === "stdout" ? 1 : 2, Buffer.from(text), -1);
}

function printVersion(): void {
  const { name, version, revision } = productVersion();
  print(
    "stdout",
    `etcd Version: ${serverVersionText}\nGit SHA: ${revision}\nGo Version: none (Node.js ${process.version})\n` +
      `Go OS/Arch: ${platform()}/${goArch[arch()] ?? arch()}\n${name} Version: ${version}\n`,
  );
}

/** Parses the command line. Exits the process for --help, --version and invalid arguments. */
function readCommandLine(): { config: Config; warnings: readonly ConfigWarning[] } {
  try {
    const loaded = loadConfig(process.argv.slice(2), process.env);
    if (loaded.kind === "config") return loaded;
    if (loaded.kind === "version") printVersion();
    else print("stdout", helpText());
    exitNow(0);
  } catch (error) {
    if (error instanceof UsageError) {
      print("stderr", `${error.message}\n${usageText}`);
      exitNow(2);
    }
    if (error instanceof ConfigError) exitWithConfigError(error);
    if (error instanceof LoadError) stderrLogger().fatal(error.message, error.fields);
    else throw error;
    exitNow(1);
  }
}

/** Returns a logger for use before the configured log outputs are known. */
function stderrLogger(): RootLogger {
  return createLogger({ level: "info", format: "json", outputs: ["stderr"], write: writeBounded });
}

/** Logs that the configuration was parsed but is invalid, and exits. */
function exitWithConfigError(error: Error): never {
  const logger = stderrLogger();
  logger.warn("failed to verify flags", { error: error.message });
  logger.flush();
  exitNow(1);
}

function makeLogger(config: Config): RootLogger {
  const { logLevel, logFormat, logOutputs } = config;
  if (!isLogLevel(logLevel)) {
    print(
      "stderr",
      `unrecognized level: ${JSON.stringify(logLevel)}; --log-level is debug, info, warn, error, panic or fatal\n`,
    );
    exitNow(2);
  }
  const format = logFormat === "console" ? "console" : "json";
  try {
    const rotation = logRotation(config);
    return createLogger({
      level: logLevel,
      format,
      outputs: logOutputs,
      rotation,
      write: writeBounded,
      send: sendDatagram,
    });
  } catch (error) {
    if (error instanceof LogOutputError) exitWithConfigError(error);
    throw error;
  }
}

/** Starts a member and shuts it down. */
class Member {
  readonly #logger: RootLogger;
  #server: EtcdServer | null = null;
  #api: Api | null = null;
  #stopping = false;
  #isReady = false;

  constructor(logger: RootLogger) {
    this.#logger = logger;
  }

  async start(config: Config): Promise<void> {
    this.#checkMemoryLimit(config);
    const fatal = (message: string, fields: Readonly<Record<string, unknown>>): never => this.fail(message, fields);
    const dependencies = { logger: this.#logger, expiry: new CertificateExpiry(registry), environment: process.env };
    const rootPassword = config.authRootPasswordFile === "" ? null : readRootPassword(config.authRootPasswordFile);
    const peerTls = openPeerTls(config, dependencies);
    const tls = openClientTls(config, dependencies);
    const api = startApi(config, {
      logger: this.#logger,
      commandLine: withoutSecrets(process.argv.slice(1)),
      environment: process.env,
      fatal,
      tls,
    });
    this.#api = api;
    this.#logger.info("starting an etcd server", {
      "etcd-version": serverVersionText,
      "git-sha": productVersion().revision,
      "go-version": `Node.js ${process.version}`,
      "go-os": platform(),
      "go-arch": goArch[arch()] ?? arch(),
      "max-cpu-set": usableCores(),
      ...printConfig(config),
    });
    const { address: localAddress, lines } = memberAddress(config);
    for (const { level = "warn", message, fields } of lines) this.#logger[level](message, fields);
    const network = await listenToPeers(config, { logger: this.#logger, registry, tls: peerTls, localAddress });
    const server = await startServer({
      config,
      network,
      environment: process.env,
      methods: api.applyMethods,
      logger: this.#logger,
      dataDirHeld: () => api.dataDirHeld(),
      fatal,
      alarmBoard: api.alarmBoard,
      verifies: process.env["ETCD_VERIFY"] === "all",
      unblocked: () => api.wake(),
      stateChanged: () => api.stateChanged(),
      removed: () => void this.#handleRemoval(),
    });
    this.#server = server;
    server.logLevel = this.#logger.level;
    addServerMetrics(server);
    const { revision, version } = productVersion();
    registry.gaugeVector("etcd_ts_build_info").with({ revision, version }).set(1);
    this.#logger.info("starting local member", {
      "local-member-id": memberIdText(server.memberId),
      "cluster-id": memberIdText(server.clusterId),
    });
    api.attach(server);
    void server.core.ready.then(() => (this.#isReady = true));
    if (rootPassword !== null) await requireAuth(server, rootPassword);
    if (rootPassword !== null && !(await server.isRootPassword(rootPassword))) {
      this.#logger.warn("the password of root differs from --auth-root-password-file", {
        path: config.authRootPasswordFile,
        hint: 'the file sets the password only once; correct the file, or run "etcdctl user passwd root"',
      });
    }
    await api.serve(server);
    this.#notifyReady();
  }

  /** Logs how the memory limit, if there is one, is divided. Exits if it is too low. */
  #checkMemoryLimit({ backupTo }: Config): void {
    const { limitBytes, keyIndexBytesMax, responseBytesMax } = memoryBudget();
    if (limitBytes === Infinity) return;
    const limit = { "memory-limit-bytes": limitBytes };
    const bytesMin = memoryLimitBytesMin + (backupTo === "" ? 0 : backupProcessBytes);
    if (limitBytes < bytesMin) {
      const member = backupTo === "" ? "a member" : "a member with --backup-to";
      const error = `the cgroup allows ${Math.floor(limitBytes / 2 ** 20)} MiB, but ${member} needs at least ${bytesMin / 2 ** 20} MiB`;
      this.fail("memory limit is too low", { ...limit, error });
    }
    this.#logger.info("sized buffers for the memory limit", {
      ...limit,
      "max-key-index-bytes": keyIndexBytesMax,
      "max-response-bytes": responseBytesMax,
    });
  }

  /**
   * Reports readiness to systemd, for units with Type=notify. As in etcd, a failure to notify does not stop the server.
   */
  #notifyReady(): void {
    const socket = process.env["NOTIFY_SOCKET"];
    if (socket === undefined || socket === "") return;
    try {
      notifyServiceManager(socket, "READY=1");
      this.#logger.info("successfully notified init daemon");
    } catch (error) {
      this.#logger.error("failed to notify systemd for readiness", { socket, error });
    }
  }

  /** Changes the log level of all threads. */
  setLogLevel(level: LogLevel): void {
    this.#logger.level = level;
    this.#logger.warn("the log level has changed", { "log-level": level });
    if (this.#api !== null) this.#api.logsDebug = level === "debug";
    if (this.#server !== null) this.#server.logLevel = level;
  }

  /** Logs a fatal error and exits without writing anything else. All acknowledged writes are already in the WAL. */
  fail(message: string, fields: Readonly<Record<string, unknown>>): never {
    const { stack } = fields;
    this.#logger.fatal(message, typeof stack === "string" ? { ...fields, stack: sourceStack(stack) } : fields);
    exitNow(1);
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    if (this.#stopping) return;
    this.#stopping = true;
    this.#logger.info("received signal; shutting down", { signal: signal === "SIGINT" ? "interrupt" : "terminated" });
    this.#logger.info("closing etcd server");
    const leaveMsMax = this.#server?.core.cluster.transfer.shutdownTransferMsMax ?? 0;
    const wasReady = this.#isReady;
    const exit = (): void => {
      this.#logger.flush();
      exitBySignal(signal, wasReady);
    };
    const storeGiB = (this.#server?.applied.dbSizeInUse ?? 0) / 2 ** 30;
    // As in etcd, calls in progress get one request timeout.
    const callsMsMax = this.#server === null ? 0 : requestTimeoutMs(this.#server.config);
    const deadlineTimer = setTimeout(exit, callsMsMax + stopMsMax + leaveMsMax + storeGiB * stopMsMaxPerGiB);
    await this.#close(callsMsMax);
    clearTimeout(deadlineTimer);
    exit();
  }

  async #close(callsMsMax: number): Promise<void> {
    this.#server?.core.priority.stop();
    await this.#api?.close(callsMsMax);
    await this.#server?.stop();
    this.#logger.info("closed etcd server");
  }

  /**
   * Called when this member is removed from the cluster. Shuts down after a delay, so that it can first tell its peers
   * that the removal is committed.
   */
  async #handleRemoval(): Promise<void> {
    if (this.#stopping) return;
    this.#stopping = true;
    await new Promise((resolve) => setTimeout(resolve, removedDelayMs));
    this.#logger.warn("server error", { error: "the member has been permanently removed from the cluster" });
    this.#logger.warn("data-dir used by this member must be removed");
    setTimeout(() => exitNow(0), stopMsMax).unref();
    await this.#close(0);
    this.#logger.flush();
    exitNow(0);
  }
}

async function main(): Promise<void> {
  const { config, warnings } = readCommandLine();
  const logger = makeLogger(config);
  for (const { level = "warn", message, fields } of warnings) logger[level](message, fields);
  const member = new Member(logger);
  process.on("uncaughtException", (error) =>
    member.fail("unexpected error", { error: error.message, stack: error.stack }),
  );
  installCrashHandler();
  for (const signal of ["SIGTERM", "SIGINT"] as const) process.on(signal, () => void member.stop(signal));
  const { level: levelAtStart } = logger;
  process.on("SIGUSR1", () => member.setLogLevel("debug"));
  process.on("SIGUSR2", () => member.setLogLevel(levelAtStart));
  try {
    checkHost(config, logger);
    scheduleWorkersAsBatch();
    if (config.enablePprof) await sampleHeap();
    await member.start(config);
    // libuv starts its threads on first use.
    scheduleWorkersAsBatch();
  } catch (error) {
    if (error instanceof DescriptorLimitError) member.fail(error.message, error.fields);
    const known = startFailures.find(([kind]) => error instanceof kind);
    member.fail(known?.[1] ?? "failed to start", { error: error instanceof Error ? error.message : String(error) });
  }
}

void main();
