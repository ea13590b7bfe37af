/**
 * Starts the server as `etcd` does, but with a lease checkpoint interval of half a second instead of five minutes, for
 * which etcd has no flag. Usage: `node short-checkpoints.js FLAGS`. It runs until it is killed.
 */
import { startApi } from "../../src/api/index.js";
import { createLogger } from "../../src/platform/base/index.js";
import { loadConfig } from "../../src/platform/config/index.js";
import { writeBounded } from "../../src/platform/native/index.js";
import { NoNetwork } from "../../src/peer/index.js";
import { addServerMetrics, startServer } from "../../src/server/index.js";

const leaseCheckpointMs = 500;

const loaded = loadConfig(process.argv.slice(2), {});
if (loaded.kind !== "config") throw new Error(`expected server flags, but the arguments yield ${loaded.kind}`);
const { config } = loaded;
const logger = createLogger({ level: "info", format: "json", outputs: ["stderr"], write: writeBounded });
const fatal = (message: string, fields: Readonly<Record<string, unknown>>): never => {
  logger.fatal(message, fields);
  process.exit(1);
};
const api = startApi(config, { logger, commandLine: [], fatal, tls: null });
const server = await startServer({
  config,
  network: new NoNetwork(logger),
  methods: api.applyMethods,
  logger,
  dataDirHeld: () => api.dataDirHeld(),
  fatal,
  alarmBoard: api.alarmBoard,
  unblocked: () => api.wake(),
  stateChanged: () => api.stateChanged(),
  removed: () => {},
  leaseCheckpointMs,
});
addServerMetrics(server);
api.attach(server);
await api.serve(server);
