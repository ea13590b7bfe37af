/** The key browser: the tree or search results on one side, and the selected key or prefix on the other. */
import { useEffect, useRef, useState } from "preact/hooks";
import type { Parameters } from "../route.js";
import { useShared } from "../state.js";
import { Icon } from "../ui/icon.js";
import { KeyPanel } from "./key-panel.js";
import { PrefixPanel } from "./prefix-panel.js";
import { SearchResults } from "./search.js";
import { Tree } from "./tree.js";

export function KeysPage({ parameters }: { parameters: Parameters }) {
  const { key, prefix = "", focus } = parameters;
  const { generation } = useShared();
  const [text, setText] = useState("");
  const field = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (focus === "search") field.current!.focus();
  }, [focus]);
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.key !== "ArrowDown" && event.key !== "Enter") return;
    event.preventDefault();
    document.querySelector<HTMLElement>(".results a, [role=tree]")?.focus();
  };
  return (
    <div class="browser">
      <section class="sidebar" aria-label="Key browser">
        <div class="search">
          <Icon name="search" />
          <input
            ref={field}
            id="search"
            type="search"
            aria-label="Search keys"
            placeholder="Search keys"
            autocomplete="off"
            spellcheck={false}
            onInput={(event) => setText(event.currentTarget.value)}
            onKeyDown={onKeyDown}
          />
          {text === "" && <kbd>/</kbd>}
        </div>
        {text === "" ? (
          <Tree selected={{ name: key ?? prefix, isGroup: key === undefined }} />
        ) : (
          <SearchResults key={`${generation} ${text}`} text={text} selected={key} />
        )}
      </section>
      <div class="panel">
        {key === undefined ? (
          <PrefixPanel key={`p${prefix}`} prefix={prefix} tab={parameters["tab"]} />
        ) : (
          <KeyPanel key={`k${key}`} name={key} parameters={parameters} />
        )}
      </div>
    </div>
  );
}
