/** Users, roles, quotas and rate limits. */
import type { ComponentChildren } from "preact";
import type { Access, Section, TenantRow } from "../protocol.js";
import { keyText, numberText, sizeText } from "./format.js";
import { linkTo } from "./route.js";
import { useCall } from "./state.js";
import { Badge, Card, Empty, errorTitles, Loader, Meter, Notice, Table, toneOfShare } from "./ui/parts.js";

interface ListProps<Row> {
  title: string;
  section: Section<Row>;
  columns: readonly string[];
  /** The command that adds a row. */
  command: string;
  children: (row: Row) => ComponentChildren;
}

function List<Row>({ title, section, columns, command, children }: ListProps<Row>) {
  if ("failure" in section)
    return (
      <Card title={title}>
        <Empty icon="lock" title={errorTitles[section.failure.kind]}>
          {section.failure.message}
        </Empty>
      </Card>
    );
  const { rows, total } = section;
  return (
    <Card title={title} aside={rows.length < total && `The first ${rows.length} of ${numberText(total)} are shown`}>
      {rows.length === 0 ? (
        <Empty icon="user" title={`No ${title.toLowerCase()}`}>
          <span>
            Add one with <code>etcdctl {command}</code>.
          </span>
        </Empty>
      ) : (
        <Table label={title} columns={columns}>
          {rows.map((row) => (
            <tr>{children(row)}</tr>
          ))}
        </Table>
      )}
    </Card>
  );
}

function Usage({
  used,
  limit,
  format,
}: {
  used: number;
  limit: number | undefined;
  format: (value: number) => string;
}) {
  if (!limit) return <>{format(used)}</>;
  return (
    <span class="gauge">
      <Meter share={used / limit} tone={toneOfShare(used / limit)} /> {format(used)} of {format(limit)}
    </span>
  );
}

function tenantCells(row: TenantRow): [subject: ComponentChildren, kind: string, setting: ComponentChildren] {
  const prefixLink = (prefix: string) => (
    <a class="mono" href={linkTo("keys", { prefix })}>
      {keyText(prefix) || "All keys"}
    </a>
  );
  switch (row.type) {
    case "quota":
      return [
        prefixLink(row.prefix),
        "Quota",
        <>
          <div>
            <Usage used={row.used?.bytes ?? 0} limit={row.bytes} format={sizeText} />
          </div>
          <div>
            <Usage used={row.used?.keys ?? 0} limit={row.keys} format={numberText} /> keys
          </div>
        </>,
      ];
    case "prefixRate":
      return [prefixLink(row.prefix), "Rate limit", `${numberText(row.perSecond)} per second`];
    case "userRate":
      return [row.user, "User rate limit", `${numberText(row.perSecond)} per second`];
    case "roleInclusion":
      return [row.role, "Nested role", `Includes ${row.included}`];
    case "anonymousRole":
      return [row.role, "Anonymous role", "Applies to clients without a user"];
  }
}

function Sections({ access: { isAuthEnabled, users, roles, tenants } }: { access: Access }) {
  return (
    <>
      {isAuthEnabled === false && (
        <Notice tone="plain" title="Authentication is disabled.">
          Users and roles have no effect until it is enabled.
        </Notice>
      )}
      <div class="columns">
        <List title="Users" section={users} columns={["Name", "Roles"]} command="user add">
          {({ name, roles: granted }) => (
            <>
              <th scope="row">{keyText(name)}</th>
              <td>
                <span class="row">
                  {granted.length === 0 ? "None" : granted.map((role) => <Badge tone="info">{keyText(role)}</Badge>)}
                </span>
              </td>
            </>
          )}
        </List>
        <List title="Roles" section={roles} columns={["Name", "Permissions"]} command="role add">
          {({ name, permissions }) => (
            <>
              <th scope="row">{keyText(name)}</th>
              <td>
                {name === "root"
                  ? "All permissions"
                  : permissions.length === 0
                    ? "None"
                    : permissions.map(({ access, keys }) => (
                        <div class="grant">
                          <Badge tone={access === "read" ? "plain" : "warn"}>{access}</Badge>{" "}
                          <span class="mono">{keyText(keys)}</span>
                        </div>
                      ))}
              </td>
            </>
          )}
        </List>
      </div>
      {tenants === null ? (
        <Notice tone="plain">Quotas and rate limits are an etcd-ts extension, which this server lacks.</Notice>
      ) : (
        <List
          title="Quotas and limits"
          section={tenants}
          columns={["Applies to", "Type", "Setting"]}
          command="quota set"
        >
          {(row) => tenantCells(row).map((cell) => <td>{cell}</td>)}
        </List>
      )}
    </>
  );
}

export function AccessPage() {
  const loaded = useCall("access", {});
  return (
    <>
      <div>
        <h1>Access</h1>
        <p class="muted">Users, their permissions, and the limits on prefixes.</p>
      </div>
      <Loader of={loaded}>{(access) => <Sections access={access} />}</Loader>
    </>
  );
}
