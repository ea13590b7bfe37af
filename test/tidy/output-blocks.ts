/** Requires that a test checks the output that the manual shows, or that this file says why none does. */
import type { Tree } from "./tree.js";

/** Pages and sections that their own tests compare without naming them as `[page, heading]`. */
const checkedElsewhere: Readonly<Record<string, string>> = {
  "doctor.md#After an accidental delete": "test/e2e/tools/doctor-member.test.ts",
  "doctor.md#Check a cluster": "test/e2e/tools/doctor-member.test.ts",
  "load-testing.md#Read the report": "test/e2e/bench-report.test.ts",
  "load-testing.md#Tune": "test/e2e/bench-report.test.ts",
  "maintenance.md#Lift a restriction": "test/e2e/containment.test.ts",
  "maintenance.md#What clients see": "test/e2e/containment.test.ts",
  "revert.md#Restore the namespace": "test/e2e/kubernetes-namespace.test.ts",
  "revert.md": "test/e2e/tools/revert-page.test.ts",
  "tour.md": "test/e2e/cluster/tour-page.test.ts",
  "withdrawal.md#Drain a member": "test/e2e/cluster/withdrawn-clients.test.ts",
  "zones.md": "test/e2e/cluster/zones-page.test.ts",
};

/** Sections whose output no test compares with the page, each with the reason. */
const unchecked: Readonly<Record<string, string>> = {
  "doctor.md#Web console": "The command runs until it is interrupted.",
  "corruption.md#Symptoms": "It is an excerpt, and needs two members that have lost their volumes together.",
  "doctor.md#Find what fills the database": "It needs thousands of keys. du.test.ts checks the same tables.",
  "doctor.md#Find who causes the load": "The rows depend on the load during the sample.",
  "kubernetes.md#Switch to etcd-ts": "Only a real kubelet can run the commands.",
  "load-testing.md#Check a disk": "The verdict and the advice depend on the disk, and take seconds to measure.",
  "operation.md#Add a member": "The command writes to a file, of which the page's test uses only the member list.",
  "operation.md#Remove a member": "The page's test retries the command, and keeps no output.",
  "clients.md#gRPC proxy": "It is the output of a plain get, which tour.md also shows.",
};

/** Returns the sections of the manual that have a `text` or `console` block, as `page#heading`. */
function sectionsWithOutput(tree: Tree): Set<string> {
  const sections = new Set<string>();
  for (const [path, text] of tree) {
    const page = /^docs\/([^/]+\.md)$/.exec(path)?.[1];
    if (page === undefined) continue;
    let heading = "";
    for (const [, title, language] of text.matchAll(/^#+ (.*)$|^ *```(\w*)\n[^]*?^ *```$/gm)) {
      heading = title ?? heading;
      if (language === "text" || language === "console") sections.add(`${page}#${heading}`);
    }
  }
  return sections;
}

export function outputBlockFindings(tree: Tree, lists = { checkedElsewhere, unchecked }): string[] {
  const tests = [...tree].flatMap(([path, text]) => (path.startsWith("test/e2e/") ? [text] : [])).join("");
  const checked = new Set(
    Array.from(tests.matchAll(/\["([\w-]+\.md)", "([^"]+)"\]/g), ([, page, heading]) => `${page}#${heading}`),
  );
  const sections = sectionsWithOutput(tree);
  const isListed = (name: string): boolean => name in lists.checkedElsewhere || name in lists.unchecked;
  return [
    ...[...sections]
      .filter((section) => !checked.has(section) && !isListed(section) && !isListed(section.split("#")[0]!))
      .map((section) => `docs/${section}: check its output with assertShownOutput, or list it in output-blocks.ts`),
    ...Object.keys(lists.unchecked)
      .filter((section) => checked.has(section) || !sections.has(section))
      .map((section) => `docs/${section}: is listed as unchecked, but is checked or shows no output`),
    ...Object.values(lists.checkedElsewhere)
      .filter((path) => !tree.has(path))
      .map((path) => `${path}: is listed as checking a page, but does not exist`),
  ];
}
