/** The list of pages, the keyboard shortcuts, and the dialog that explains them. */
import { useLayoutEffect, useState } from "preact/hooks";
import { linkTo, navigate } from "./route.js";
import { useShared } from "./state.js";
import { Dialog } from "./ui/dialog.js";
import { IconButton } from "./ui/icon.js";
import { toggleTheme } from "./ui/theme.js";

export const pages = [
  { name: "overview", title: "Overview" },
  { name: "keys", title: "Keys" },
  { name: "clients", title: "Clients" },
  { name: "leases", title: "Leases" },
  { name: "access", title: "Access" },
] as const;

const descriptions = [
  ...pages.map(({ name, title }) => [["g", name[0]!], `Go to ${title}`] as const),
  [["/"], "Search keys"],
  [["↑", "↓"], "Move in the tree"],
  [["←", "→"], "Collapse or expand a prefix"],
  [["Enter"], "Open the key or prefix"],
  [["r"], "Refresh"],
  [["t"], "Switch theme"],
  [["?"], "Show this list"],
] as const;

function focusSearch(): void {
  const field = document.getElementById("search");
  if (field !== null) return field.focus();
  navigate(linkTo("keys", { focus: "search" }));
}

export function Shortcuts() {
  const { refresh } = useShared();
  const [isOpen, setOpen] = useState(false);
  useLayoutEffect(() => {
    const actions: Partial<Record<string, () => void>> = {
      "/": focusSearch,
      r: refresh,
      t: toggleTheme,
      "?": () => setOpen(true),
    };
    for (const { name } of pages) actions[`g ${name[0]}`] = () => navigate(linkTo(name));
    let previous = "";
    const onKey = (event: KeyboardEvent): void => {
      const isTyping = event.target instanceof Element && event.target.closest("input, textarea, dialog") !== null;
      if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
      const action = actions[`${previous} ${event.key}`] ?? actions[event.key];
      previous = event.key;
      if (action === undefined) return;
      event.preventDefault();
      action();
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  return (
    <>
      <IconButton icon="help" label="Keyboard shortcuts" onClick={() => setOpen(true)} />
      {isOpen && (
        <Dialog title="Keyboard shortcuts" onClose={() => setOpen(false)}>
          <dl class="shortcuts">
            {descriptions.map(([keys, description]) => (
              <div>
                <dt>{description}</dt>
                <dd>
                  {keys.map((key) => (
                    <kbd>{key}</kbd>
                  ))}
                </dd>
              </div>
            ))}
          </dl>
        </Dialog>
      )}
    </>
  );
}
