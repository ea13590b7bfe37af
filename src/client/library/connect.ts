/** Creates a client and ties its parts together. */
import type { ChannelOptions } from "../core/index.js";
import { AuthCalls } from "./admin/auth.js";
import { ClusterCalls } from "./admin/cluster.js";
import { LeaseCalls } from "./admin/leases.js";
import { MaintenanceCalls } from "./admin/maintenance.js";
import { TenantCalls } from "./admin/tenants.js";
import type { Auth, Cluster, Leases, Maintenance, Tenants } from "./api/admin.js";
import type { Client, ConnectOptions } from "./api/client.js";
import { checkString } from "./arguments.js";
import { channelOptions, timerMs } from "./channel-options.js";
import { text } from "./codecs.js";
import { Context } from "./context.js";
import { PrefixKeyspace } from "./keyspace.js";
import { MemberSync } from "./member-sync.js";
import { Scope } from "./scope.js";

/** Connects to a cluster and authenticates. Rejects with `UnavailableError` if no endpoint responds in `timeoutMs`. */
export async function connect(options: ConnectOptions = {}): Promise<Client> {
  const settings = await channelOptions(options);
  const syncIntervalMs = timerMs("syncIntervalMs", options.syncIntervalMs);
  const scope = new Scope(checkString("the namespace", options.namespace ?? ""), text);
  const context = new Context(settings, options);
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
    this.leases = new LeaseCalls(context, scope);
    this.cluster = new ClusterCalls(context.rpc);
    this.maintenance = new MaintenanceCalls(context.rpc, settings);
    this.auth = new AuthCalls(context.rpc);
    this.tenants = new TenantCalls(context.rpc);
  }

  get endpoints(): readonly string[] {
    return this.#context.rpc.channel.endpoints;
  }

  get isAvailable(): boolean {
    return this.#context.isAvailable;
  }

  close(): Promise<void> {
    return this.#context.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
