/** The commands under "Membership changes" in docs/operation.md, to which other pages refer. */
import { blocksOf, hosts, type Host } from "./operator.js";

const section = (heading: string): Promise<readonly string[]> => blocksOf("operation.md", "sh", heading);
const [variables = ""] = await section("Membership changes");
export const [addAndPromote = "", startLearner = "", promoteLearner = ""] = await section("Add a member");
/** The first step as it is done with etcd's etcdctl. */
export const addLearner = addAndPromote.replace(" --promote", "");
export const [removeMember = ""] = await section("Remove a member");
export const [updateMember = ""] = await section("Change a member's address");

/** Adapts the page's variables to one host: its name and address, and the other running members as endpoints. */
export function memberVariables(host: Host, others: readonly Host[] = hosts.filter((each) => each !== host)): string {
  return variables
    .replace("name=n3 address=10.0.0.3", `name=n${host} address=10.0.0.${host}`)
    .replace(/(?<=ETCDCTL_ENDPOINTS=).*/, others.map((each) => `http://10.0.0.${each}:2379`).join());
}
