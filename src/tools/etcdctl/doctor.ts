/** etcdctl doctor (an etcd-ts extension): the flags. `doctor-report.ts` is loaded only when the command runs. */
import { badArguments, command, painter, stringListFlag } from "../cli/index.js";
import { timingFlags } from "./global-flags.js";
import { Session } from "./session.js";

export const doctorCommand = command({
  use: "doctor",
  short: "Checks the cluster for problems and suggests fixes",
  isExtension: true,
  flags: {
    ...timingFlags,
    ignore: stringListFlag("Checks to leave out, such as consistency,ports", []),
  },
  run: async (invocation) => {
    const { "heartbeat-interval": heartbeatMs, "election-timeout": electionMs, ignore } = invocation.flags;
    if (invocation.args.length > 0) throw badArguments("doctor takes no arguments");
    if (heartbeatMs < 0 || electionMs < 0)
      throw badArguments("--heartbeat-interval and --election-timeout must not be negative");
    const session = await Session.of(invocation);
    const { runDoctor } = await import("./doctor-report.js");
    await runDoctor(
      session,
      { heartbeatMs, electionMs, ignore, environment: invocation.environment },
      painter(invocation.environment),
    );
  },
});
