/** Creates a client and ties its parts together. */
import { Channel, type ChannelOptions } from "../core/index.js";
import { AuthCalls } from "./admin/auth.js";
import { ClusterCalls } from "./admin/cluster.js";
import { LeaseCalls } from "./admin/leases.js";
import { MaintenanceCalls } from "./admin/maintenance.js";
import { TenantCalls } from "./admin/tenants.js";
import type { Auth, Cluster, Leases, Maintenance, Tenants } from "./api/admin.js";
import type { Client, ClientEvent, ConnectOptions } from "./api/client.js";
import { checkDuration, checkString } from "./arguments.js";
import { channelOptions, timerMs } from "./channel-options.js";
import { text } from "./codecs.js";
import { Context } from "./context.js";
import { HistoryMonitor } from "./history-monitor.js";
import { PrefixKeyspace } from "./keyspace.js";
import { MemberSync } from "./member-sync.js";
import { Rpc } from "./rpc.js";
import { Scope } from "./scope.js";

/** Long enough for etcd's own request timeout, or a failed ping, and then a retry on another member. */
const defaultTimeoutMs = 15_000;

/** Connects to a cluster and authenticates. Rejects with `UnavailableError` if no endpoint responds in `timeoutMs`. */
export async function connect(options: ConnectOptions = {}): Promise<Client> {
  const settings = await channelOptions(options);
  const syncIntervalMs = timerMs("syncIntervalMs", options.syncIntervalMs);
  const scope = new Scope(checkString("the namespace", options.namespace ?? ""), text);
  const context = createContext(settings, options);
  const client = new ConnectedClient(context, scope, settings);
  const { rpc } = context;
  const wait = { deadline: rpc.deadline({}), signal: options.signal };
  try {
    await rpc.channel.connect(wait);
    await rpc.channel.authenticate(wait.deadline, { ...wait, isRepeatable: true, needsLeader: true });
    if (syncIntervalMs !== undefined)
      await new MemberSync(rpc.channel, client.cluster, settings.hasTls).start(syncIntervalMs, options.signal);
    return client;
  } catch (error) {
    const failure = rpc.publicError(error, options.signal);
    await client.close();
    throw failure;
  }
}

function createContext(settings: ChannelOptions, { onEvent = warnOfRestore, timeoutMs }: ConnectOptions): Context {
  // A listener runs on its own, so that its exception is not mistaken for that of a request.
  const emit = (event: ClientEvent): void => queueMicrotask(() => onEvent(event));
  const onConnect = (endpoint: string): void => {
    context.isHistoryUnverified = monitor.current.revision > 0;
    emit({ type: "connected", endpoint });
  };
  const monitor = new HistoryMonitor((error) => emit({ type: "restored", error }));
  const channel = new Channel({ ...settings, onConnect });
  const context = new Context(new Rpc(channel, monitor, checkDuration("timeoutMs", timeoutMs) ?? defaultTimeoutMs));
  return context;
}

function warnOfRestore(event: ClientEvent): void {
  if (event.type === "restored") process.emitWarning(event.error);
}

class ConnectedClient extends PrefixKeyspace<string> implements Client {
  readonly leases: Leases;
  readonly cluster: Cluster;
  readonly maintenance: Maintenance;
  readonly auth: Auth;
  readonly tenants: Tenants;
  readonly #context: Context;

  constructor(context: Context, scope: Scope<string>, settings: ChannelOptions) {
    super(context, scope);
    this.#context = context;
    this.leases = new LeaseCalls(context.rpc, scope);
    this.cluster = new ClusterCalls(context.rpc);
    this.maintenance = new MaintenanceCalls(context.rpc, settings);
    this.auth = new AuthCalls(context.rpc);
    this.tenants = new TenantCalls(context.rpc);
  }

  get endpoints(): readonly string[] {
    return this.#context.rpc.channel.endpoints;
  }

  async close(): Promise<void> {
    const { resources, rpc } = this.#context;
    const closeResources = (): Promise<unknown> => Promise.all(Array.from(resources, (resource) => resource.close()));
    await closeResources();
    rpc.channel.close();
    // Others may have been opened while the sessions were being revoked.
    await closeResources();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
