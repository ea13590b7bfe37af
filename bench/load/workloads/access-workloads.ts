/** Workloads that measure the cost of TLS, authentication and logins. */
import { setTimeout as delay } from "node:timers/promises";
import { base64 } from "../../../test/support/index.js";
import { median } from "../statistics.js";
import { callMember, rangeKey } from "../system-under-test.js";
import { ratioToEtcd, type WorkloadContext, type Readings, type Workload } from "./workload.js";

const measureMs = 4000;
/**
 * Order of the measurements without (false) and with (true) the feature. It is symmetric, so that drift affects both
 * equally.
 */
const featureOrder = [false, true, true, false];

const tlsPuts: Workload = {
  name: "tls-puts",
  title: "puts over TLS, 100 × 10",
  hasTls: true,
  resultRows: {
    secure: ["puts per second over TLS", 0],
    secureCpu: ["server CPU per put, µs", 1],
    plain: ["puts per second in plaintext", 0],
    plainCpu: ["server CPU per put, µs", 1],
  },
  run: async (context) => {
    await context.warmUp();
    const found = {
      secure: [] as number[],
      secureCpu: [] as number[],
      plain: [] as number[],
      plainCpu: [] as number[],
    };
    for (const isSecure of featureOrder) {
      const target = isSecure ? context.server.secureTarget : context.server;
      const { requestsPerSecond, cpuUs, failed } = await context.requests(
        { measureMs: context.scaled(measureMs) },
        target,
      );
      if (failed > 0) throw new Error(`${context.server.name}: ${failed} puts failed`);
      found[isSecure ? "secure" : "plain"].push(requestsPerSecond);
      found[isSecure ? "secureCpu" : "plainCpu"].push(cpuUs);
    }
    return medians(found);
  },
  goals: (ours, etcd) => [
    { goal: "puts per second over TLS relative to etcd (at least)", value: ratioToEtcd("secure", ours, etcd), min: 4 },
    {
      goal: "puts per second over TLS relative to plaintext (at least)",
      value: ours["secure"]! / ours["plain"]!,
      min: 0.75,
    },
  ],
};

interface ConnectOutput {
  readonly ms: number;
  readonly failed: number;
  readonly cpuSeconds: number;
}

const tlsConnect: Workload = {
  name: "tls-connect",
  title: "1,000 clients connecting simultaneously over TLS",
  hasTls: true,
  resultRows: { ms: ["time until all have a response, ms", 0], cpu: ["server CPU per client, µs", 0] },
  run: async (context) => {
    const connections = context.scaled(1000);
    const { address, tls } = context.server.secureTarget;
    const found = { ms: [] as number[], cpu: [] as number[] };
    // The first round runs cold code and is discarded.
    for (let round = 0; round < 6; round++) {
      const connected = await context.load<ConnectOutput>({ call: "connect", connections, address, ...tls });
      if (connected.failed > 0) throw new Error(`${context.server.name}: ${connected.failed} gets failed`);
      if (round === 0) continue;
      found.ms.push(connected.ms);
      found.cpu.push((connected.cpuSeconds * 1e6) / connections);
    }
    return medians(found);
  },
  goals: (ours, etcd) => [{ goal: "time relative to etcd (at most)", value: ratioToEtcd("ms", ours, etcd), max: 0.5 }],
};

const password = "a password";

/** Adds root, and a user "app" whose role covers the keys that are put. */
async function addUsers({ server }: WorkloadContext): Promise<void> {
  const perm = { permType: 2, key: base64("key/"), range_end: base64("key0") };
  await server.call("Auth/UserAdd", { name: "root", password });
  await server.call("Auth/UserGrantRole", { user: "root", role: "root" });
  await server.call("Auth/RoleAdd", { name: "app" });
  await server.call("Auth/RoleGrantPermission", { name: "app", perm });
  await server.call("Auth/UserAdd", { name: "app", password });
  await server.call("Auth/UserGrantRole", { user: "app", role: "app" });
}

async function login({ server }: WorkloadContext, name: "root" | "app"): Promise<string> {
  return String((await server.call("Auth/Authenticate", { name, password }))["token"]);
}

const authCalls: Workload = {
  name: "auth-calls",
  title: "puts and gets with authentication, 100 × 10",
  resultRows: {
    puts: ["puts per second without auth", 0],
    authPuts: ["  with auth", 0],
    putsCpu: ["server CPU per put without auth, µs", 2],
    authPutsCpu: ["  with auth", 2],
    gets: ["linearizable gets per second without auth", 0],
    authGets: ["  with auth", 0],
    getsCpu: ["server CPU per get without auth, µs", 2],
    authGetsCpu: ["  with auth", 2],
  },
  run: async (context) => {
    const { server } = context;
    await addUsers(context);
    await server.put(rangeKey, new Uint8Array(256));
    await context.warmUp();
    const found: Record<string, number[]> = {};
    const measure = async (name: string, call: "put" | "range", token: string | undefined): Promise<void> => {
      // Use more and shorter measurements, so that background noise affects both variants equally.
      const settings = {
        call,
        measureMs: context.scaled(measureMs / 2),
        ...(token !== undefined && { token }),
      } as const;
      const { requestsPerSecond, cpuUs, failed } = await context.requests(settings);
      if (failed > 0) throw new Error(`${server.name}: ${failed} calls failed`);
      (found[name] ??= []).push(requestsPerSecond);
      (found[`${name}Cpu`] ??= []).push(cpuUs);
    };
    for (const isOn of [...featureOrder, ...featureOrder]) {
      if (isOn) await server.call("Auth/AuthEnable", {});
      const token = isOn ? await login(context, "app") : undefined;
      await measure(isOn ? "authPuts" : "puts", "put", token);
      await measure(isOn ? "authGets" : "gets", "range", token);
      if (isOn) await server.call("Auth/AuthDisable", {}, { token: await login(context, "root") });
    }
    return medians(found);
  },
  goals: (ours) => [
    {
      goal: "puts per second relative to those without auth (at least)",
      value: ours["authPuts"]! / ours["puts"]!,
      min: 0.95,
    },
    {
      goal: "gets per second relative to those without auth (at least)",
      value: ours["authGets"]! / ours["gets"]!,
      min: 0.95,
    },
  ],
};

const loginsPerSecond = 10;

const logins: Workload = {
  name: "auth-logins",
  title: "ten logins per second",
  resultRows: {
    calmP99: ["baseline put p99, ms", 2],
    putP99: ["put p99 during the logins, ms", 2],
    loginP50: ["login p50, ms", 0],
  },
  run: async (context) => {
    await addUsers(context);
    await context.server.call("Auth/AuthEnable", {});
    const token = await login(context, "app");
    await context.requests({ measureMs: 1000, token });
    const ms = context.scaled(8000);
    const calmP99 = await context.putsP99(ms, { token });
    const [putP99, took] = await context.putsP99While(
      () => runLogins(context, Math.round((ms * loginsPerSecond) / 1000)),
      {
        token,
      },
    );
    return { calmP99, putP99, loginP50: median(took) };
  },
  goals: (ours) => [
    { goal: "put p99 relative to the baseline (at most)", value: ours["putP99"]! / ours["calmP99"]!, max: 1.5 },
  ],
};

/** Starts `count` logins at a fixed rate and returns the duration of each, in ms. */
async function runLogins(context: WorkloadContext, count: number): Promise<number[]> {
  const pending: Promise<number>[] = [];
  for (let i = 0; i < count; i++) {
    const startMs = performance.now();
    pending.push(login(context, "app").then(() => performance.now() - startMs));
    await delay(1000 / loginsPerSecond);
  }
  return await Promise.all(pending);
}

const loginTimeoutMs = 5000;
/** Clients stop retrying after this time, because a server that hashes for clients that have gone may never catch up. */
const burstMsMax = 60_000;
const renewalIntervalMs = 100;

const loginBurst: Workload = {
  name: "auth-login-burst",
  title: "300 clients logging in at once, retrying after 5 s",
  resultRows: {
    loggedIn: ["clients logged in within 60 s", 0],
    ms: ["time until the last has logged in or given up, ms", 0],
    putP99: ["put p99 during the logins, ms", 2],
    renewalMax: ["slowest lease renewal, ms", 0],
  },
  run: async (context) => {
    await addUsers(context);
    await context.server.call("Auth/AuthEnable", {});
    const token = await login(context, "app");
    await context.requests({ measureMs: 1000, token });
    const { ID } = await context.server.call("Lease/LeaseGrant", { TTL: 3600 }, { token });
    const renew = (): Promise<unknown> => context.server.call("Lease/LeaseKeepAlive", { ID: ID! }, { token });
    const [putP99, readings] = await context.putsP99While(() => runLoginBurst(context, renew), { token, rate: 200 });
    return { ...readings, putP99 };
  },
  goals: (ours, etcd) => [
    { goal: "time relative to etcd (at most)", value: ratioToEtcd("ms", ours, etcd), max: 1 },
    { goal: "slowest lease renewal, ms (at most)", value: ours["renewalMax"]!, max: 1000 },
  ],
};

/** Logs in all clients at once, and renews a lease until they have finished. */
async function runLoginBurst(context: WorkloadContext, renew: () => Promise<unknown>): Promise<Readings> {
  const startMs = performance.now();
  const readings = { loggedIn: 0, ms: 0, renewalMax: 0 };
  const clients = Array.from({ length: context.scaled(300) }, () => retryLogin(context, startMs + burstMsMax));
  void Promise.all(clients).then((results) => {
    readings.loggedIn = results.filter(Boolean).length;
    readings.ms = performance.now() - startMs;
  });
  while (readings.ms === 0) {
    await delay(renewalIntervalMs);
    const sinceMs = performance.now();
    // An overloaded etcd fails a renewal after its request timeout, which then counts as its duration.
    await renew().catch((error: unknown) => {
      if (!context.isEtcd) throw error;
    });
    readings.renewalMax = Math.max(readings.renewalMax, performance.now() - sinceMs);
  }
  return readings;
}

/** Returns whether a login succeeds by `endMs`. Each attempt has its own connection. */
async function retryLogin({ server }: WorkloadContext, endMs: number): Promise<boolean> {
  while (performance.now() < endMs) {
    const attempt = callMember(server, "Auth/Authenticate", { name: "app", password }, loginTimeoutMs);
    if (
      await attempt.then(
        () => true,
        () => false,
      )
    )
      return true;
  }
  return false;
}

function medians(found: Readonly<Record<string, readonly number[]>>): Readings {
  return Object.fromEntries(Object.entries(found).map(([name, values]) => [name, median(values)]));
}

export const accessWorkloads: readonly Workload[] = [tlsPuts, tlsConnect, authCalls, logins, loginBurst];
