/** etcdctl doctor (an etcd-ts extension): the flags. `doctor-report.ts` is loaded only when the command runs. */
import { badArguments, command, durationFlag, painter, stringListFlag } from "../cli/index.js";
import { Session } from "./session.js";

export const doctorCommand = command({
  use: "doctor",
  short: "Checks the cluster for problems and suggests fixes",
  isExtension: true,
  flags: {
    "heartbeat-interval": durationFlag("The members' --heartbeat-interval, to compare latencies with", 100, "100ms"),
    "election-timeout": durationFlag("The members' --election-timeout, to compare latencies with", 1000, "1s"),
    ignore: stringListFlag("Checks to leave out, such as consistency,ports", []),
  },
  run: async (invocation) => {
    const { "heartbeat-interval": heartbeatMs, "election-timeout": electionMs, ignore } = invocation.flags;
    if (invocation.args.length > 0) throw badArguments("doctor takes no arguments");
    if (heartbeatMs <= 0 || electionMs <= 0)
      throw badArguments("--heartbeat-interval and --election-timeout must be positive");
    const session = await Session.of(invocation);
    const { runDoctor } = await import("./doctor-report.js");
    await runDoctor(
      session,
      { heartbeatMs, electionMs, ignore, environment: invocation.environment },
      painter(invocation.environment),
    );
  },
});
