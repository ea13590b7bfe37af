/** The commands under "Membership changes" in docs/operation.md, to which other pages refer. */
import { blocksOf, hosts, type Host } from "./operator.js";
import { shellOn } from "./service.js";

const section = (heading: string): Promise<readonly string[]> => blocksOf("operation.md", "sh", heading);
const [variables = ""] = await section("Membership changes");
export const [addAndPromote = "", startLearner = "", promoteLearner = ""] = await section("Add a member");
/** The first step as it is done with etcd's etcdctl. */
export const addLearner = addAndPromote.replace(" --promote", "");
const [removeThird = ""] = await section("Remove a member");
/** Removes the member of the host on which it runs. */
export const removeMember = removeThird.replace("n3", "$ETCD_NAME");
export const [updateMember = "", restartMoved = ""] = await section("Change a member's address");

/** Returns the commands that prepare a shell on a configured host, with the other running members as endpoints. */
export function memberVariables(host: Host, others: readonly Host[] = hosts.filter((each) => each !== host)): string {
  const endpoints = others.map((each) => `10.0.0.${each}:2379`).join();
  return `${shellOn(host)}\n${variables.replace(/(?<=ETCDCTL_ENDPOINTS=).*/, endpoints)}`;
}
