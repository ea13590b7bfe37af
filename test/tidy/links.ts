/** Checks that links between Markdown pages, and references to docs/ from code and alerts, lead to a page and heading. */
import { posix } from "node:path";
import type { Tree } from "./tree.js";

const withoutCodeBlocks = (text: string): string => text.replace(/^ *```[\s\S]*?^ *```/gm, "");

/** Returns the anchors that GitHub generates for a page's headings. */
function anchorsOf(text: string): string[] {
  return [...withoutCodeBlocks(text).matchAll(/^#+ (.*)$/gm)].map(([, heading]) =>
    heading!
      .toLowerCase()
      .replace(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );
}

/** Returns a file's links as paths from the repository root, each with an optional `#anchor`. */
function linksOf(path: string, text: string): string[] {
  if (!path.endsWith(".md"))
    return path.startsWith("test/tidy") ? [] : (text.match(/\bdocs\/[\w/-]+\.md(?:#[\w-]+)?/g) ?? []);
  return [...withoutCodeBlocks(text).matchAll(/\]\((?!\w+:)([^)\s]+)\)/g)].map(([, link]) =>
    link!.startsWith("#") ? path + link : posix.join(posix.dirname(path), link!),
  );
}

export function linkFindings(tree: Tree): string[] {
  const exists = (link: string): boolean => {
    const [target, anchor] = link.split("#") as [string, string?];
    const page = tree.get(target);
    if (page === undefined) return [...tree.keys()].some((path) => path.startsWith(posix.join(target, "/")));
    return anchor === undefined || anchorsOf(page).includes(anchor);
  };
  return [...tree].flatMap(([path, text]) =>
    linksOf(path, text)
      .filter((link) => !exists(link))
      .map((link) => `${path}: broken link to ${link}`),
  );
}
