/**
 * Stands in for the scheduler, a kubelet, a volume provisioner and DNS. It runs the pods of the namespace `default` as
 * their specs say, under runc and each in its own network namespace, and reports their readiness to the API server.
 */
import { chownSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { Container, type Image, type Sandbox } from "../../support/index.js";
import { apiAddress, type ControlPlane } from "./control-plane.js";

interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string };
}

interface ContainerSpec {
  readonly name: string;
  readonly command: readonly string[];
  readonly args?: readonly string[];
  readonly env: readonly {
    readonly name: string;
    readonly value?: string;
    readonly valueFrom?: Partial<
      Record<"secretKeyRef" | "configMapKeyRef", { readonly name: string; readonly key: string }>
    >;
  }[];
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string; readonly readOnly?: boolean }[];
  readonly ports: readonly { readonly name: string; readonly containerPort: number }[];
  readonly lifecycle?: { readonly preStop: { readonly exec: { readonly command: readonly string[] } } };
  readonly startupProbe?: Probe;
  readonly readinessProbe: Probe;
}

interface Volume {
  readonly name: string;
  readonly persistentVolumeClaim?: { readonly claimName: string };
  /** The token of the service account. */
  readonly projected?: object;
  readonly secret?: {
    readonly secretName: string;
    readonly defaultMode: number;
    readonly items?: readonly { key: string; path: string }[];
  };
}

interface ApiObject {
  readonly metadata: { readonly name: string; readonly uid: string; readonly deletionTimestamp?: string };
}

interface Pod extends ApiObject {
  readonly spec: {
    readonly subdomain?: string;
    readonly serviceAccountName: string;
    readonly terminationGracePeriodSeconds: number;
    readonly securityContext: { readonly runAsUser: number; readonly fsGroup: number };
    readonly initContainers?: readonly ContainerSpec[];
    readonly containers: readonly [ContainerSpec];
    readonly volumes: readonly Volume[];
  };
}

type Phase = "stopped" | "running" | "started" | "ready";

export interface RunningPod {
  readonly pod: Pod;
  readonly address: string;
  container: Container | null;
  isReady: boolean;
  /** Number of times that the container has exited by itself. */
  restarts: number;
  isDeleted: boolean;
  /** Whether its node has died, so that its end is never confirmed. */
  isLost: boolean;
  /** The status that was last reported. */
  phase: Phase | null;
}

const pollMs = 1000;
const restartDelayMs = 3000;
/** The time to stop that a container has even if its preStop hook has used the whole grace period. */
const shutdownMsMin = 2000;
const api = "namespaces/default";

export class SimulatedNode {
  /** The members' pods that run, by name. */
  readonly pods = new Map<string, RunningPod>();
  readonly controllers = new Map<string, RunningPod>();
  /** Names of pods that are not started for now, as if their image were still being pulled. */
  readonly held = new Set<string>();
  /** While this is positive, each connection from a pod to the API server fails and decrements it. */
  apiFailures = 0;
  readonly #plane: ControlPlane;
  readonly #sandbox: Sandbox;
  readonly #image: Image;
  readonly #hostsFile: string;
  readonly #lives: Promise<void>[] = [];
  /** UIDs of the pods that have been started. */
  readonly #seen = new Set<string>();
  #addresses = 1;
  #isStopped = false;

  constructor(plane: ControlPlane, sandbox: Sandbox, image: Image) {
    this.#plane = plane;
    this.#sandbox = sandbox;
    this.#image = image;
    this.#hostsFile = join(plane.directory, "hosts");
    writeFileSync(this.#hostsFile, "");
  }

  /** Runs pods until `stop` is called. Rejects if that fails. */
  async run(): Promise<void> {
    await this.#sandbox.shell(
      `ip link add pods up address 02:00:00:00:00:01 type bridge; ip address add ${apiAddress}/24 dev pods`,
    );
    this.#relayApi();
    let failure: Error | undefined;
    for (; !this.#isStopped && failure === undefined; await sleep(pollMs)) {
      for (const pod of (await this.#plane.api.call<{ items: Pod[] }>("GET", `${api}/pods`))!.items) {
        const { name, uid, deletionTimestamp } = pod.metadata;
        const known = this.#groupOf(pod).get(name);
        if (known?.pod.metadata.uid === uid) known.isDeleted = deletionTimestamp !== undefined;
        else if (known === undefined && deletionTimestamp === undefined && !this.held.has(name) && !this.#seen.has(uid))
          this.#lives.push(this.#runPod(pod).catch((error: Error) => void (failure ??= error)));
      }
    }
    await Promise.all(failure === undefined ? this.#lives : []);
    if (failure !== undefined) throw failure;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Lets the node of a pod die, and returns the node's name. Each pod has its own. */
  async loseNode(name: string): Promise<string> {
    const running = this.pods.get(name)!;
    const { uid } = running.pod.metadata;
    running.isLost = true;
    await running.container!.stop("SIGKILL");
    await this.#plane.api.call("PATCH", `nodes/${uid}/status`, {
      status: { conditions: [{ type: "Ready", status: "Unknown" }] },
    });
    return uid;
  }

  /** Returns the directory of a member's volume. */
  async volumeOf(pod: string): Promise<string> {
    const claim = await this.#plane.api.call<ApiObject>("GET", `${api}/persistentvolumeclaims/data-${pod}`);
    return join(this.#plane.directory, "volumes", claim!.metadata.uid);
  }

  #groupOf({ spec }: Pod): Map<string, RunningPod> {
    return spec.subdomain === undefined ? this.controllers : this.pods;
  }

  /** Connects the pods' network namespace to the API server's, through a Unix socket. */
  #relayApi(): void {
    const path = join(this.#plane.directory, "api.sock");
    createServer((socket) => {
      if (this.apiFailures-- > 0) socket.destroy();
      else pipeline(socket, connect(this.#plane.api.port, "127.0.0.1"), socket, () => {});
    })
      .listen(path)
      .unref();
    const script = `net.createServer((socket) => stream.pipeline(socket, net.connect(process.argv[1]), socket, () => {}))
      .listen(443, "${apiAddress}")`;
    this.#sandbox.spawn([process.execPath, "--eval", script, path]);
  }

  /** Updates the files of Secret volumes. A kubelet does this about once a minute. */
  async refreshSecrets(): Promise<void> {
    for (const { pod } of this.pods.values()) await this.#prepareVolumes(pod);
  }

  async #runPod(pod: Pod): Promise<void> {
    const { name, uid } = pod.metadata;
    const number = ++this.#addresses;
    const running: RunningPod = {
      pod,
      address: `10.1.0.${number}`,
      container: null,
      isReady: false,
      restarts: 0,
      isDeleted: false,
      isLost: false,
      phase: null,
    };
    this.#seen.add(uid);
    this.#groupOf(pod).set(name, running);
    await this.#plane.api.call("POST", "nodes", { metadata: { name: uid } });
    const binding = { metadata: { name, uid }, target: { name: uid } };
    // The controller may have replaced the pod since it was listed.
    if ((await this.#plane.api.call("POST", `${api}/pods/${name}/binding`, binding).catch(() => null)) === null)
      return void this.#groupOf(pod).delete(name);
    await this.#sandbox.shell(
      `ip netns add $1
       ip link add veth$2 up master pods type veth peer name eth0 netns $1
       ip -n $1 address add 10.1.0.$2/24 dev eth0; ip -n $1 link set eth0 up; ip -n $1 link set lo up`,
      uid,
      String(number),
    );
    this.#writeHosts();
    await this.#runContainers(running);
    await this.#sandbox.shell("ip link delete veth$2; ip netns delete $1", uid, String(number));
    this.#groupOf(pod).delete(name);
    this.#writeHosts();
    if (running.isDeleted && !running.isLost)
      await this.#plane.api.call("DELETE", `${api}/pods/${name}`, { gracePeriodSeconds: 0 });
  }

  /** Rewrites the file in place and at a fixed length, because containers have it mounted and may be reading it. */
  #writeHosts(): void {
    const lines = Array.from(
      this.pods,
      ([name, { address, pod }]) => `${address} ${name}.${pod.spec.subdomain}.default.svc.cluster.local`,
    );
    const content = ["127.0.0.1 localhost", ...lines].join("\n").padEnd(1000);
    writeFileSync(this.#hostsFile, `${content}\n`, { flag: "r+" });
  }

  async #runContainers(running: RunningPod): Promise<void> {
    const { pod } = running;
    const isWanted = (): boolean => !running.isDeleted && !running.isLost && !this.#isStopped;
    let volumes: Map<string, string> | null;
    while ((volumes = await this.#prepareVolumes(pod)) === null) {
      if (!isWanted()) return;
      await sleep(pollMs);
    }
    for (const spec of pod.spec.initContainers ?? []) {
      const { status, stderr } = await (await this.#start(pod, spec, volumes)).process.exited;
      if (status !== 0) throw new Error(`an init container of ${pod.metadata.name} failed: ${stderr}`);
    }
    const [spec] = pod.spec.containers;
    while (isWanted()) {
      const container = (running.container = await this.#start(pod, spec, volumes));
      for (let hasStarted = false; isWanted() && container.process.child.exitCode === null; await sleep(pollMs)) {
        hasStarted ||= spec.startupProbe === undefined || (await this.#probe(running, spec.startupProbe));
        const isReady = hasStarted && (await this.#probe(running, spec.readinessProbe));
        await this.#report(running, isReady ? "ready" : hasStarted ? "started" : "running");
      }
      await this.#report(running, "stopped");
      if (!isWanted()) return this.#terminate(running, container);
      running.restarts++;
      await sleep(restartDelayMs);
    }
  }

  /** Like a kubelet, kills a container that outlives its grace period. One that has only just started can miss SIGTERM. */
  async #terminate({ pod: { spec }, isDeleted }: RunningPod, container: Container): Promise<void> {
    const gracePeriod = sleep(1000 * spec.terminationGracePeriodSeconds, null, { ref: false });
    const hook = spec.containers[0].lifecycle?.preStop.exec.command;
    if (isDeleted && hook !== undefined) await Promise.race([container.exec(hook), gracePeriod]);
    const stopped = container.stop();
    const deadline = gracePeriod.then(() => sleep(shutdownMsMin, null, { ref: false }));
    if ((await Promise.race([stopped, deadline])) === null) await container.stop("SIGKILL");
  }

  /** Returns the directory of each volume, or null while a claim or Secret is missing. */
  async #prepareVolumes({ metadata, spec }: Pod): Promise<Map<string, string> | null> {
    const directories = new Map<string, string>();
    for (const { name, persistentVolumeClaim: claim, secret, projected } of spec.volumes) {
      if (claim === undefined && secret === undefined) {
        const directory = join(this.#plane.directory, "volumes", `${metadata.uid}-${name}`);
        mkdirSync(directory, { recursive: true });
        chownSync(directory, spec.securityContext.runAsUser, spec.securityContext.fsGroup);
        directories.set(name, directory);
        if (projected !== undefined) await this.#writeToken(directory, spec.serviceAccountName);
        continue;
      }
      const path = claim === undefined ? `secrets/${secret!.secretName}` : `persistentvolumeclaims/${claim.claimName}`;
      const source = await this.#plane.api.call<ApiObject & { data: Record<string, string> }>("GET", `${api}/${path}`);
      if (source === null) return null;
      const directory = join(this.#plane.directory, "volumes", claim ? source.metadata.uid : `${metadata.uid}-${name}`);
      mkdirSync(directory, { recursive: true });
      chownSync(directory, spec.securityContext.runAsUser, spec.securityContext.fsGroup);
      directories.set(name, directory);
      if (secret === undefined) continue;
      for (const { key, path: file } of secret.items ??
        Object.keys(source.data).map((each) => ({ key: each, path: each }))) {
        const staged = join(directory, "..staged");
        writeFileSync(staged, Buffer.from(source.data[key]!, "base64"), { mode: secret.defaultMode });
        chownSync(staged, 0, spec.securityContext.fsGroup);
        renameSync(staged, join(directory, file));
      }
    }
    return directories;
  }

  async #writeToken(directory: string, account: string): Promise<void> {
    const issued = await this.#plane.api.call<{ status: { token: string } }>(
      "POST",
      `${api}/serviceaccounts/${account}/token`,
      {},
    );
    writeFileSync(join(directory, "token"), issued?.status.token ?? "");
    writeFileSync(join(directory, "namespace"), "default");
    writeFileSync(join(directory, "ca.crt"), this.#plane.api.ca);
  }

  async #start(
    { metadata, spec: pod }: Pod,
    spec: ContainerSpec,
    volumes: ReadonlyMap<string, string>,
  ): Promise<Container> {
    const env: Record<string, string> = { KUBERNETES_SERVICE_HOST: apiAddress, KUBERNETES_SERVICE_PORT: "443" };
    const expand = (value: string): string => value.replaceAll(/\$\((\w+)\)/g, (all, name: string) => env[name] ?? all);
    for (const { name, value, valueFrom } of spec.env) {
      const { secretKeyRef, configMapKeyRef } = valueFrom ?? {};
      const ref = secretKeyRef ?? configMapKeyRef;
      if (ref === undefined) {
        // The chart's only other source is the pod's name.
        env[name] = value === undefined ? metadata.name : expand(value);
        continue;
      }
      const path = `${api}/${secretKeyRef ? "secrets" : "configmaps"}/${ref.name}`;
      const stored = (await this.#plane.api.call<{ data?: Record<string, string> }>("GET", path))?.data?.[ref.key];
      if (stored !== undefined) env[name] = secretKeyRef ? atob(stored) : stored;
    }
    const mounts = spec.volumeMounts.map(({ name, mountPath, readOnly = false }) => ({
      source: volumes.get(name)!,
      destination: mountPath,
      isReadOnly: readOnly,
    }));
    return Container.start(this.#sandbox, this.#image, {
      command: [...spec.command, ...(spec.args ?? [])].map(expand),
      env,
      mounts: [...mounts, { source: this.#hostsFile, destination: "/etc/hosts", isReadOnly: true }],
      uid: pod.securityContext.runAsUser,
      hostname: metadata.name,
      networkNamespace: `/run/netns/${metadata.uid}`,
    });
  }

  #probe({ pod, address }: RunningPod, { httpGet }: Probe): Promise<boolean> {
    const { containerPort } = pod.spec.containers[0].ports.find(({ name }) => name === httpGet.port)!;
    const script = `exec 3<>/dev/tcp/$1/$2
      printf 'GET %s HTTP/1.1\\r\\nHost: %s\\r\\nConnection: close\\r\\n\\r\\n' $3 $1 >&3
      read -r -t 2 _ status _ <&3
      test $status = 200`;
    return this.#sandbox.succeeds(script, address, String(containerPort), httpGet.path);
  }

  async #report(running: RunningPod, phase: Phase): Promise<void> {
    if (phase === running.phase) return;
    const isReady = phase === "ready";
    running.phase = phase;
    running.isReady = isReady;
    const condition = {
      type: "Ready",
      status: isReady ? "True" : "False",
      lastTransitionTime: new Date().toISOString(),
    };
    const container = {
      name: running.pod.spec.containers[0].name,
      started: isReady || phase === "started",
      state: { [phase === "stopped" ? "waiting" : "running"]: {} },
    };
    const status = { phase: "Running", conditions: [condition], containerStatuses: [container] };
    await this.#plane.api.call("PATCH", `${api}/pods/${running.pod.metadata.name}/status`, { status });
  }
}
