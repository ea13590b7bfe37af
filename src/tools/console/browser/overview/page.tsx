/** The overview: key figures, findings, members and charts. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { MemberRow, Overview } from "../../protocol.js";
import { counted, durationText, numberText, percentText, sizeText } from "../format.js";
import { useShared, type Loaded } from "../state.js";
import { Badge, Card, Loader, Meter, Table, toneOfShare, type Tone } from "../ui/parts.js";
import { Charts } from "./charts.js";
import { CompactDialog } from "./compact-dialog.js";
import { Findings } from "./findings.js";

const certificateWarningMs = 30 * 86_400_000;

/** Critical findings come before the charts. */
const isUrgent = ({ findings }: Overview): boolean => findings.some(({ severity }) => severity === "critical");

export function OverviewPage({ overview }: { overview: Loaded<Overview> }) {
  const { allowWrites } = useShared();
  const [isCompacting, setCompacting] = useState(false);
  // After a failure, the banner reports it and the last data stays visible.
  const loaded = overview.data === undefined ? overview : { ...overview, error: undefined };
  return (
    <Loader of={loaded}>
      {(data) => (
        <>
          <div class="row spread">
            <div>
              <h1>Overview</h1>
              {data.clusterId !== null && (
                <p class="muted">
                  Cluster <span class="mono">{data.clusterId}</span> at revision {numberText(data.revision)}
                </p>
              )}
            </div>
            {allowWrites && (
              <button type="button" disabled={data.quorum !== "held"} onClick={() => setCompacting(true)}>
                Compact history…
              </button>
            )}
          </div>
          <Figures overview={data} />
          {isUrgent(data) && <Findings overview={data} />}
          <Charts overview={data} />
          <Members members={data.members} />
          {!isUrgent(data) && <Findings overview={data} />}
          {isCompacting && <CompactDialog onClose={() => setCompacting(false)} />}
        </>
      )}
    </Loader>
  );
}

function Figure({
  title,
  value,
  tone = "plain",
  children,
}: {
  title: string;
  value: string;
  tone?: Tone;
  children: ComponentChildren;
}) {
  return (
    <section class={`card figure ${tone}`}>
      <h2>{title}</h2>
      <strong>{value}</strong>
      <div class="muted">{children}</div>
    </section>
  );
}

const shareOf = ({ dbBytes, quotaBytes }: NonNullable<MemberRow["status"]>): number =>
  dbBytes / (quotaBytes ?? Infinity);

function Figures({ overview }: { overview: Overview }) {
  const { members, alarms, certificate, backupMs, nowMs, quorum, findings } = overview;
  const statuses = members.flatMap(({ status }) => status ?? []);
  const leader = members.find(({ status }) => status?.isLeader);
  const [fullest] = statuses.toSorted((a, b) => shareOf(b) - shareOf(a) || b.dbBytes - a.dbBytes);
  const validMs = (certificate?.expiresMs ?? Infinity) - nowMs;
  const hasFailed = quorum === "lost" || quorum === "unreachable";
  const running = members.filter(({ status, isSeenByPeers }) => status !== null || isSeenByPeers).length;
  const noCertificate = overview.skipped.some(({ name }) => name === "certificates") ? "Unknown" : "None found";
  const isKnown = statuses.length > 0;
  return (
    <div class="figures">
      <Figure
        title="Members"
        value={`${running} of ${members.length}`}
        tone={hasFailed ? "bad" : running < members.length ? "warn" : "plain"}
      >
        {leader && !hasFailed
          ? `${leader.name} leads, term ${leader.status!.term}`
          : hasFailed
            ? "No quorum"
            : quorum === "held"
              ? "The leader was not examined"
              : "No known leader"}
      </Figure>
      <Figure
        title="Database"
        value={fullest ? sizeText(fullest.dbBytes) : "Unknown"}
        tone={fullest ? toneOfShare(shareOf(fullest)) : "plain"}
      >
        {fullest?.quotaBytes
          ? `${percentText(shareOf(fullest))} of the ${sizeText(fullest.quotaBytes)} quota`
          : "No known quota"}
        {fullest?.quotaBytes && <QuotaMeter status={fullest} />}
      </Figure>
      <Figure
        title="Alarms"
        value={[...new Set(alarms.map(({ type }) => type))].join(", ") || (isKnown ? "None" : "Unknown")}
        tone={alarms.length > 0 ? "bad" : "plain"}
      >
        {alarms.length > 0
          ? `On ${alarms.map(({ member }) => member).join(", ")}`
          : `${counted(statuses.length, "member")} checked`}
      </Figure>
      <Figure
        title="Certificates"
        value={certificate === null ? noCertificate : validMs > 0 ? durationText(validMs / 1000) : "Expired"}
        tone={validMs <= 0 ? "bad" : validMs < certificateWarningMs ? "warn" : "plain"}
      >
        {certificate === null
          ? "No port presented one"
          : `First expiry on ${new Date(certificate.expiresMs).toISOString().slice(0, 10)}`}
      </Figure>
      <Figure
        title="Backup age"
        value={backupMs === null ? "Unknown" : durationText(Math.max(0, nowMs - backupMs) / 1000)}
        tone={findings.some(({ id }) => id.startsWith("backup")) ? "warn" : "plain"}
      >
        {backupMs === null ? "No leader reports a backup" : "Newest restorable point"}
      </Figure>
    </div>
  );
}

function QuotaMeter({ status }: { status: NonNullable<MemberRow["status"]> }) {
  const used = status.dbBytesInUse / (status.quotaBytes ?? Infinity);
  return <Meter share={used} faint={shareOf(status) - used} tone={toneOfShare(shareOf(status))} />;
}

function Members({ members }: { members: readonly MemberRow[] }) {
  return (
    <Card title="Members">
      <Table label="Members" columns={["Name", "Role", "Endpoint", "Server", "#Lag", "#In use", "#Database", "Quota"]}>
        {members.map((member) => (
          <Member key={member.name} member={member} />
        ))}
      </Table>
    </Card>
  );
}

function Member({ member }: { member: MemberRow }) {
  const { id, name, endpoint, isLearner, status, error, withdrawal, isQuarantined, isSeenByPeers } = member;
  return (
    <tr>
      <th scope="row" title={id ?? ""}>
        {name}
      </th>
      <td>
        {isQuarantined ? (
          <Badge tone="bad" hasDot>
            Quarantined
          </Badge>
        ) : status === null ? (
          <Badge tone={isSeenByPeers ? "plain" : "bad"} hasDot>
            {isSeenByPeers ? "Seen by peers" : "No status"}
          </Badge>
        ) : (
          <Badge tone={status.isLeader ? "info" : "plain"}>
            {status.isLeader ? "Leader" : isLearner ? "Learner" : "Follower"}
          </Badge>
        )}{" "}
        {withdrawal !== null && <Badge tone="warn">Withdrawn: {withdrawal}</Badge>}{" "}
        {member.replacedBy !== null && <Badge tone="warn">Being replaced by {member.replacedBy}</Badge>}
        {member.replaces !== null && <Badge tone="info">Replacing {member.replaces}</Badge>}
      </td>
      <td class="mono muted">{endpoint}</td>
      {status === null ? (
        <td colSpan={5} class="muted wrap">
          {error}
        </td>
      ) : (
        <>
          <td title={`Reports etcd version ${status.version}`}>{member.server ?? status.version}</td>
          <td class="number" title="Committed entries that the member has yet to apply">
            {status.lag === null ? "Unknown" : numberText(status.lag)}
          </td>
          <td class="number">{sizeText(status.dbBytesInUse)}</td>
          <td class="number">{sizeText(status.dbBytes)}</td>
          <td>
            {status.quotaBytes === null ? (
              "None known"
            ) : (
              <span class="gauge">
                <QuotaMeter status={status} /> {percentText(shareOf(status))}
              </span>
            )}
          </td>
        </>
      )}
    </tr>
  );
}
