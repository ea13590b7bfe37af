/** A treemap of the children of a prefix. The table below it has the same data for keyboards and screen readers. */
import { hierarchy, treemap, treemapSquarify } from "d3-hierarchy";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Sizes, Totals } from "../../protocol.js";
import { counted, nameText, sizeText } from "../format.js";
import { linkToChild } from "../route.js";

const height = 280;
/** The number of .tile-N classes. */
const colorCount = 8;
/** Smaller tiles have no label. */
const labeled = { width: 56, height: 38 };
/** Narrower tiles show only their size. */
const detailedWidth = 150;

/** The space that keys occupy together with their history. */
export const weightOf = ({ bytes, oldBytes }: Totals): number => bytes + oldBytes;

interface Tile {
  readonly label: string;
  readonly totals: Totals;
  readonly link?: string;
  readonly children?: Tile[];
}

export function Treemap({ sizes: { parent, children, rest, total } }: { sizes: Sizes }) {
  const element = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry!.contentRect.width));
    observer.observe(element.current!);
    return () => observer.disconnect();
  }, []);
  const tiles: Tile[] = children.map((child) => ({
    label: nameText(child.name, parent),
    totals: child,
    link: linkToChild(child),
  }));
  tiles.push({ label: "All others", totals: rest });
  const root = hierarchy<Tile>({ label: "", totals: total, children: tiles }).sum((tile) =>
    tile.children ? 0 : weightOf(tile.totals),
  );
  const layout = treemap<Tile>().tile(treemapSquarify.ratio(1.2)).size([width, height]).paddingInner(3).round(true);
  return (
    <div ref={element} class="treemap" style={{ height: `${height}px` }} aria-hidden="true">
      {layout(root)
        .leaves()
        .map(({ x0, x1, y0, y1, data: { label, totals, link } }, i) => {
          const size = sizeText(weightOf(totals));
          const detail = `${size} · ${counted(totals.keys, "key")}`;
          const style = { left: `${x0}px`, top: `${y0}px`, width: `${x1 - x0}px`, height: `${y1 - y0}px` };
          return (
            <a
              class={`tile tile-${link === undefined ? "rest" : i % colorCount}`}
              {...(link === undefined ? {} : { href: link })}
              tabIndex={-1}
              title={`${label}\n${detail}`}
              style={style}
            >
              {x1 - x0 >= labeled.width && y1 - y0 >= labeled.height && (
                <>
                  <strong>{label}</strong>
                  <span>{x1 - x0 >= detailedWidth ? detail : size}</span>
                </>
              )}
            </a>
          );
        })}
    </div>
  );
}
