/** The heading of a key or prefix, with links to the prefixes above it. */
import type { ComponentChildren } from "preact";
import { ancestorsOf, nameText } from "../format.js";
import { linkTo } from "../route.js";
import { useShared } from "../state.js";

export function Heading({ name, children }: { name: string; children: ComponentChildren }) {
  const { separator } = useShared();
  const ancestors = ancestorsOf(name, separator).filter((prefix) => prefix !== name);
  return (
    <div class="row spread heading">
      <div>
        {ancestors.length > 0 && (
          <nav class="crumbs" aria-label="Prefixes">
            {ancestors.map((prefix, i) => (
              <a href={linkTo("keys", { prefix })}>{i === 0 ? "All keys" : nameText(prefix, ancestors[i - 1]!)}</a>
            ))}
          </nav>
        )}
        <h1>{name === "" ? "All keys" : nameText(name, ancestors.at(-1)!)}</h1>
      </div>
      <div class="row">{children}</div>
    </div>
  );
}
