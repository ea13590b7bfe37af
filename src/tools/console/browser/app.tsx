/** The frame of the page: sign-in, the header, the banner for an unhealthy cluster, and the current view. */
import { useEffect, useMemo, useState } from "preact/hooks";
import { type Overview, type Settings } from "../protocol.js";
import { AccessPage } from "./access.js";
import { saveToken } from "./api.js";
import { ClientsPage } from "./clients.js";
import { KeysPage } from "./keys/page.js";
import { LeasesPage } from "./leases.js";
import { OverviewPage } from "./overview/page.js";
import { linkTo, useRoute } from "./route.js";
import { pages, Shortcuts } from "./shortcuts.js";
import { ClusterServes, SharedState, useCall, useShared, type Loaded } from "./state.js";
import { Icon, IconButton } from "./ui/icon.js";
import { Badge, Empty, Loader, Notice, type Tone } from "./ui/parts.js";
import { toggleTheme } from "./ui/theme.js";

const overviewPollMs = 2000;
const toastMs = 6000;

export function App() {
  const settings = useCall("settings", {});
  if (settings.error?.kind === "token") return <SignIn />;
  return <Loader of={settings}>{(data) => <SignedIn settings={data} />}</Loader>;
}

function SignIn() {
  const [text, setText] = useState("");
  const submit = (event: Event): void => {
    event.preventDefault();
    saveToken(/[\w-]*$/.exec(text.trim())![0]);
    location.reload();
  };
  return (
    <main class="sign-in">
      <form class="card" onSubmit={submit}>
        <img src="icon.svg" alt="" width={44} height={44} />
        <h1>Open the etcd console</h1>
        <p class="muted">
          Paste the link that <code>etcdctl console</code> printed. Its token changes each time that the command starts.
        </p>
        <input
          type="password"
          aria-label="Link or token"
          placeholder="Link or token"
          autocomplete="off"
          required
          onInput={(event) => setText(event.currentTarget.value)}
        />
        <button class="primary">Continue</button>
      </form>
    </main>
  );
}

function SignedIn({ settings }: { settings: Settings }) {
  const [{ generation, message }, setState] = useState({ generation: 0, message: "" });
  const shared = useMemo(() => {
    const refresh = (text = ""): void => setState((last) => ({ generation: last.generation + 1, message: text }));
    return { ...settings, generation, refresh };
  }, [settings, generation]);
  useEffect(() => {
    const timer = setTimeout(() => setState((last) => ({ ...last, message: "" })), toastMs);
    return () => clearTimeout(timer);
  }, [generation]);
  return (
    <SharedState.Provider value={shared}>
      <Frame />
      <div role="status">
        {message !== "" && (
          <p class="toast">
            <Icon name="check" /> {message}
          </p>
        )}
      </div>
    </SharedState.Provider>
  );
}

function Frame() {
  const { page, parameters } = useRoute();
  const { refresh } = useShared();
  const overview = useCall("overview", {}, overviewPollMs);
  const title = pages.find(({ name }) => name === page)?.title;
  useEffect(() => void (document.title = `${title ?? "Not found"} · etcd console`), [title]);
  // The views read differently without a quorum, so they load again when it is lost or regained.
  const quorum = overview.data?.quorum ?? "held";
  const [loadedWith, setLoadedWith] = useState(quorum);
  useEffect(() => {
    if (quorum !== loadedWith) refresh();
    setLoadedWith(quorum);
  }, [quorum]);
  if (overview.error?.kind === "token") return <SignIn />;
  const isServing = overview.error === undefined && quorum !== "lost" && quorum !== "unreachable";
  return (
    <>
      <Header page={page} overview={overview} />
      <main class={page === "keys" ? "wide" : ""}>
        <Banner overview={overview} />
        {page === "overview" && <OverviewPage overview={overview} />}
        {page === "keys" && (
          <ClusterServes.Provider value={isServing}>
            <KeysPage parameters={parameters} />
          </ClusterServes.Provider>
        )}
        {page === "clients" && <ClientsPage />}
        {page === "leases" && <LeasesPage parameters={parameters} />}
        {page === "access" && <AccessPage />}
        {title === undefined && <Empty icon="search" title="There is no such page" />}
      </main>
    </>
  );
}

function Header({ page, overview }: { page: string; overview: Loaded<Overview> }) {
  const { allowWrites, user, refresh } = useShared();
  const health = overview.error
    ? ({ tone: "bad", title: "Disconnected" } as const)
    : overview.data && healthOf(overview.data);
  return (
    <header class="top">
      <a class="brand" href={linkTo("overview")}>
        <img src="icon.svg" alt="" width={26} height={26} /> etcd <span>console</span>
      </a>
      <nav aria-label="Pages">
        {pages.map(({ name, title }) => (
          <a href={linkTo(name)} aria-current={name === page ? "page" : undefined}>
            {title}
          </a>
        ))}
      </nav>
      <div class="tools">
        {health && (
          <Badge tone={health.tone} hasDot>
            {health.title}
          </Badge>
        )}
        <span class="mode">
          <Icon name={allowWrites ? "edit" : "lock"} /> {allowWrites ? "Writes allowed" : "Read-only"}
          {user !== null && ` · ${user}`}
        </span>
        <IconButton icon="refresh" label="Refresh" onClick={() => refresh()} />
        <IconButton icon="theme" label="Switch theme" onClick={toggleTheme} />
        <Shortcuts />
      </div>
    </header>
  );
}

function Banner({ overview: { data, error } }: { overview: Loaded<Overview> }) {
  const { endpoints } = useShared();
  if (error !== undefined)
    return (
      <Notice tone="bad" title="The data on this page is no longer current.">
        {error.message}
      </Notice>
    );
  if (data?.quorum === "unreachable")
    return (
      <Notice tone="bad" title="No member responds.">
        The console keeps trying {endpoints.join(", ")}.
      </Notice>
    );
  if (data?.quorum === "lost")
    return (
      <Notice tone="bad" title="The cluster has lost its quorum.">
        Writes fail. Keys are read from one member's local copy, which may be out of date.
      </Notice>
    );
  if (data?.alarms.some(({ type }) => type === "NOSPACE"))
    return (
      <Notice tone="bad" title="The cluster is out of space.">
        It accepts only reads and deletes. Follow the advice on the overview before you delete anything.{" "}
        <a href={linkTo("keys")}>Find what fills it</a>.
      </Notice>
    );
  return null;
}

/** Sums up the state of the cluster in a word or two. */
function healthOf({ quorum, findings, members }: Overview): { tone: Tone; title: string } {
  if (quorum === "unreachable") return { tone: "bad", title: "Unreachable" };
  if (quorum === "lost") return { tone: "bad", title: "No quorum" };
  if (findings.some(({ severity }) => severity === "critical")) return { tone: "bad", title: "Critical" };
  if (findings.some(({ severity }) => severity === "warning")) return { tone: "warn", title: "Needs attention" };
  if (quorum === "unknown" || members.some(({ status }) => status === null))
    return { tone: "plain", title: "Not fully checked" };
  return { tone: "good", title: "Healthy" };
}
