/** Opens the console in headless Chromium, and checks pages with axe-core. */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, type TestContext } from "node:test";
import { chromium, type Browser, type Page } from "playwright-core";
import { debianPrograms, hangMs } from "../../support/index.js";

const axeSource = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const flags = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

function find(path: string, name: string): string | undefined {
  return path
    .split(":")
    .map((directory) => join(directory, name))
    .find(existsSync);
}

/** Uses the Chromium on the PATH, or else unpacks Debian's into the test cache. */
async function launch(): Promise<Browser> {
  const installed = find(process.env["PATH"] ?? "", "chromium");
  if (installed !== undefined) return chromium.launch({ executablePath: installed, args: flags, timeout: hangMs });
  const env = await debianPrograms("chromium");
  // The script in /usr/bin and the font configuration assume that the package is installed.
  const executablePath = find(env.PATH, "../lib/chromium/chromium")!;
  const root = join(executablePath, "..", "..", "..", "..");
  const fonts = {
    XDG_DATA_HOME: join(root, "usr", "share"),
    ...(!existsSync("/etc/fonts") && { FONTCONFIG_PATH: join(root, "etc", "fonts") }),
  };
  const libraries = env.LD_LIBRARY_PATH.split(":").flatMap((directory) => [directory, join(directory, "pulseaudio")]);
  return chromium.launch({
    executablePath,
    args: flags,
    timeout: hangMs,
    env: { ...env, ...fonts, LD_LIBRARY_PATH: libraries.join(":") },
  });
}

let browser: Promise<Browser> | undefined;
after(async () => (await browser)?.close());

/** The test fails if the page throws, violates its content security policy, or contacts another origin. */
export async function openPage(t: TestContext, link: string): Promise<Page> {
  const context = await (await (browser ??= launch())).newContext({ viewport: { width: 1360, height: 860 } });
  context.setDefaultTimeout(hangMs);
  const problems: string[] = [];
  context.on("weberror", (error) => problems.push(String(error.error().stack)));
  context.on(
    "console",
    (message) => /Content Security Policy|Trusted/.test(message.text()) && problems.push(message.text()),
  );
  context.on(
    "request",
    (request) => new URL(request.url()).origin !== new URL(link).origin && problems.push(request.url()),
  );
  t.after(async () => {
    await context.close();
    assert.deepEqual(problems, []);
  });
  const page = await context.newPage();
  await page.goto(link);
  return page;
}

/** Goes to a view without loading the page again. */
export async function show(page: Page, fragment: string): Promise<void> {
  await page.goto(`${new URL(page.url()).origin}/#/${fragment}`);
}

export async function see(page: Page, text: string | RegExp): Promise<void> {
  await page.getByText(text).first().waitFor();
}

export async function press(page: Page, name: string | RegExp): Promise<void> {
  await page.getByRole("button", { name, exact: true }).click();
}

/** Presses a button of a conflict once its comparison has loaded, which moves the button. */
export async function overrule(page: Page, name: string): Promise<void> {
  await page.getByRole("button", { name, exact: true }).waitFor();
  await page.locator("dialog [aria-busy]").first().waitFor({ state: "detached" });
  await press(page, name);
}

/**
 * Checks the current view with axe-core in both themes, and that it fits a phone's width. With SCREENSHOTS=DIRECTORY,
 * it also saves a picture of each.
 */
export async function checkView(page: Page, name: string): Promise<void> {
  await page.locator("[aria-busy]").first().waitFor({ state: "detached" });
  if ((await page.evaluate("typeof axe")) === "undefined") await page.evaluate(axeSource);
  const variants = [
    ["narrow", "light", 390],
    ["dark", "dark", 1360],
    ["light", "light", 1360],
  ] as const;
  for (const [variant, colorScheme, width] of variants) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 860 });
    const report = `axe.run().then(({ violations }) => violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => id + ": " + html)))`;
    const violations = await page.evaluate(report);
    const directory = process.env["SCREENSHOTS"];
    if (directory !== undefined)
      await page.screenshot({ path: join(directory, `${name}-${variant}.png`), fullPage: true });
    assert.deepEqual(violations, [], `${name}, ${variant}`);
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), width, `${name} fits ${width} pixels`);
  }
}
