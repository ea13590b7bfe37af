/** The marked regions of docs/benchmarks.md. Each holds the results of one part. */

const endMark = "<!-- end of figures -->";

/** Replaces the text between a part's markers. Throws if they are missing. */
export function replaceRegion(page: string, part: string, results: string): string {
  const mark = `<!-- figures: npm run bench -- --page --only ${part} -->`;
  const begin = page.indexOf(mark);
  const end = page.indexOf("<!--", begin + mark.length);
  if (begin < 0 || !page.startsWith(endMark, end)) throw new Error(`docs/benchmarks.md has no markers for ${part}`);
  return `${page.slice(0, begin + mark.length)}\n\n${results}\n\n${page.slice(end)}`;
}
