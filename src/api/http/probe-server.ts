/**
 * Serves health probes until the HTTP thread listens. Starting that thread takes 50 to 100 ms of CPU time, which on a
 * busy host is longer than a probe's timeout. The edge sends only GET requests without a body here, one per connection.
 * Thread: main.
 */
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { Logger } from "../../platform/base/index.js";
import type { HealthRead } from "./health-checks.js";
import { plainError } from "./exchange.js";
import type { HealthOptions } from "./health.js";
import type { HttpWorkerData } from "./http-messages.js";
import { NodeExchange, nodeServerOptions } from "./node-exchange.js";
import { probeHandlers } from "./probes.js";
import { Router } from "./router.js";
import { UnsentBytes, unsentBytesDefaults } from "./unsent-bytes.js";

/** The longest interval that a timer accepts. No connection has a timeout that Node would need to check. */
const neverMs = 2 ** 31 - 1;

interface ProbeServerOptions
  extends
    Pick<HttpWorkerData, "corsOrigins" | "hostWhitelist" | "serverVersion" | "alarmBoard">,
    Omit<HealthOptions, "read"> {
  /** Performs a health check's read. Returns the error message, or an empty array on success. */
  readonly read: (isSerializable: boolean) => Promise<readonly string[]>;
  /** Resolves once the member has joined the cluster. Probes wait until then. */
  readonly ready: Promise<void>;
}

export class ProbeServer {
  readonly #logger: Logger;
  readonly #router: Router;
  readonly #server: Server;

  constructor(options: ProbeServerOptions) {
    this.#logger = options.logger;
    const read = (isSerializable: boolean): HealthRead => cancelable(options.read(isSerializable));
    const handlers = probeHandlers({ ...options, read }, options.alarmBoard);
    this.#router = new Router({ ...options, gateway: undefined, handlers });
    const unsent = new UnsentBytes(unsentBytesDefaults);
    this.#server = createServer(
      { ...nodeServerOptions, connectionsCheckingInterval: neverMs },
      (request, response) => void this.#respond(new NodeExchange(request, response, unsent)),
    );
  }

  /** Listens on a Unix socket. Rejects if that fails. */
  async listen(path: string): Promise<void> {
    await once(this.#server.listen(path), "listening");
    this.#server.on("error", (error) => this.#logger.warn("failed to accept a health probe", { error }));
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  async #respond(exchange: NodeExchange): Promise<void> {
    try {
      const response = await this.#router.handle(exchange);
      if (response !== undefined) exchange.respond(response);
    } catch (error) {
      this.#logger.error("HTTP handler failed", { path: exchange.path, error });
      exchange.respond(plainError(500, "Internal Server Error"), true);
    }
  }
}

function cancelable(failures: Promise<readonly string[]>): HealthRead {
  let cancel: HealthRead["cancel"] = () => {};
  const reply = new Promise<void>((resolve, reject) => {
    cancel = reject;
    failures.then(([failure]) => (failure === undefined ? resolve() : reject(new Error(failure))), reject);
  });
  return { reply, cancel };
}
