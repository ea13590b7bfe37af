/** etcdctl statefulset (an etcd-ts extension): the controller and the preStop hook of the Helm chart. */
import { once } from "node:events";
import { badArguments, command, stringFlag } from "../cli/index.js";
import { readConnectionSettings } from "./session.js";

export const statefulSetCommand = command({
  use: "statefulset",
  short: "Restarts and resizes the StatefulSet of the Helm chart",
  isExtension: true,
  isHidden: true,
  flags: {
    name: stringFlag("Name of the StatefulSet"),
    "client-url": stringFlag("Client URL of a member, with * for the name of its pod"),
    "peer-url": stringFlag("Peer URL of a member, with * for the name of its pod"),
    checksum: stringFlag("Act only while the StatefulSet is annotated with this checksum"),
    leave: stringFlag("Only remove this pod's member if the StatefulSet has shrunk, and exit"),
  },
  required: ["name", "client-url", "peer-url"],
  run: async ({ flags, environment, cleanups }) => {
    const { KubernetesApi, leaveIfSurplus, Members, runController } = await import("../statefulset/index.js");
    const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = environment;
    if (host === undefined || port === undefined)
      throw badArguments("this command runs only in a pod of the Helm chart");
    const api = new KubernetesApi(flags.name, { host, port });
    // The server ignores a newline at the end of the Secret. A hook that cannot log in would cost a shrink its quorum.
    const password = environment["ETCDCTL_PASSWORD"]?.replace(/\r?\n$/, "");
    const credentials = () => readConnectionSettings({}, { ...environment, ETCDCTL_PASSWORD: password });
    const members = new Members({ clientUrl: flags["client-url"], peerUrl: flags["peer-url"], credentials });
    cleanups.push(() => members.close());
    if (flags.leave !== "") await leaveIfSurplus(api, members, flags.leave);
    else await Promise.race([runController(api, members, flags.checksum), once(process, "SIGTERM")]);
  },
});
