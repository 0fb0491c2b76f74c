// What the scripts share that use the console as a person would. Their argument is the origin.
"use strict";
const assert = require("node:assert/strict");
const { basename } = require("node:path");
const { createInterface } = require("node:readline");
const { chromium } = require("playwright-core");
const axe = require("axe-core");

/** @typedef {import("playwright-core").Page} Page */

const script = basename(process.argv[1], ".js"), origin = process.argv[2];
const { SCREENSHOTS, CHROMIUM = "/usr/bin/chromium" } = process.env;
const ROWS = ".records > .table > table > tbody > tr";
const input = createInterface({ input: process.stdin }), replies = input[Symbol.asyncIterator]();

/** @param {...string} events */
async function cause(...events) {
  for (const event of events) {
    console.log(event);
    await replies.next();
  }
}

/** @type {(page: Page, topic: string) => Promise<unknown>} */
const open = (page, topic) => page.goto(`${origin}/ui/topics/view?name=${topic}`);

/** @type {(page: Page, name: string) => Promise<void>} */
const press = (page, name) =>
  page.locator("button, a").filter({ hasText: new RegExp(`^${name}$`), visible: true }).last().click();

/** @type {(page: Page, name: string) => Promise<unknown>} */
const follow = (page, name) => Promise.all([page.waitForEvent("load"), press(page, name)]);

/** @type {(page: Page, selector: string, text: string|RegExp) => Promise<void>} */
const see = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();

/** @type {(page: Page, text: string) => Promise<unknown>} */
async function search(page, text) {
  await page.getByLabel("Search", { exact: true }).fill(text);
  return follow(page, "Show");
}

/**
 * Checks the page's present state in both themes, on a phone and on a desk.
 * @type {(page: Page, name: string) => Promise<void>}
 */
async function inspect(page, name) {
  await page.evaluate(axe.source);
  for (const [width, colorScheme, audit] of [
    [390, "light"], [390, "dark", {}], [1440, "dark"], [1440, "light", { runOnly: ["color-contrast"] }],
  ]) {
    if (!audit && !SCREENSHOTS) continue;
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    if (SCREENSHOTS) {
      await page.screenshot({
        path: `${SCREENSHOTS}/${script}-${name}-${width}-${colorScheme}.png`, fullPage: true,
        clip: { x: 0, y: 0, width, height: width > 400 ? 1200 : 1600 },
      });
    }
    assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
      `${name} scrolls sideways at ${width} px`);
    if (!audit) continue;
    assert.deepEqual(await page.evaluate(async (options) =>
      (await axe.run({ ...options, resultTypes: ["violations"] })).violations
        .map((v) => `${v.id}: ${v.nodes[0].html.slice(0, 160)}`), audit), [], name);
  }
}

/** @param {(browser: import("playwright-core").Browser) => Promise<void>} use */
async function withBrowser(use) {
  const browser = await chromium.launch({
    executablePath: CHROMIUM,
    args: ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
  try {
    await use(browser);
  } finally {
    input.close();
    await browser.close();
  }
}

module.exports = { ROWS, cause, follow, inspect, open, origin, press, search, see, withBrowser };
