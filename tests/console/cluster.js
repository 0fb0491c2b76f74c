// node cluster.js ORIGIN
// Uses the pages of nodes, transactions and topics on a cluster with traffic; see cluster_test.go.
"use strict";
const assert = require("node:assert/strict");
const { ROWS, cause, follow, inspect, open, origin, search, see, withBrowser } = require("./person.js");

/** @typedef {import("playwright-core").Page} Page */

const LAPTOP = { width: 1366, height: 657 }; // what a browser leaves of a screen of 1366 x 768
const PHONE = { width: 390, height: 664 };

/** @type {(page: Page, text: string) => Promise<unknown>} */
async function filter(page, text) {
  await page.locator("input[type=search]").fill(text);
  return follow(page, "Search");
}

/**
 * Reloads the page until it has what the cluster does in the background.
 * @type {(page: Page, selector: string, text: string|RegExp) => Promise<void>}
 */
async function reloadUntil(page, selector, hasText) {
  for (const end = Date.now() + 60000; !(await page.locator(selector, { hasText }).count()); ) {
    assert(Date.now() < end, `${page.url()} never shows ${hasText}`);
    await page.waitForTimeout(500);
    await page.reload();
  }
}

/**
 * Inspects a page whose tables must also fit on a desk.
 * @type {(page: Page, name: string) => Promise<void>}
 */
async function inspectTables(page, name) {
  await inspect(page, name);
  assert.deepEqual(await page.$$eval(".table", (all) =>
    all.filter((t) => t.scrollWidth > t.clientWidth).map((t) => t.ariaLabel)), [], name);
}

/** @type {(page: Page, id: number) => Promise<unknown>} */
async function openNode(page, id) {
  await page.goto(origin + "/ui/nodes");
  return follow(page, `Node\\s${id}`);
}

/** @param {Page} page */
async function checkNodes(page) {
  await page.goto(origin + "/ui/nodes");
  await inspectTables(page, "nodes");
  await openNode(page, 2);
  await see(page, ".facts div", /^Version(?!unknown)/);
  await see(page, "section tbody tr", "/data");
  await inspectTables(page, "node");
  await follow(page, "Replicas");
  await see(page, "tbody tr:first-child", "archive");
  await inspectTables(page, "node-replicas");
  await follow(page, "Settings");
  await see(page, "tr", /^log\.disk\.budget.*10GB.*startup/);
  await see(page, "tr", /^ssl\.key\.password.*hidden/);
  assert(!(await page.content()).includes("swordfish"));
  await inspectTables(page, "node-settings");
  await filter(page, "node.id=");
  await see(page, "td:nth-child(2)", /^2$/);

  await openNode(page, 4);
  await see(page, ".facts div", /^Version(?!unknown)/);
  assert.deepEqual(await page.locator(".tabs a").allTextContents(), ["Summary", "Settings"]);
  await inspect(page, "node-controller");
  await follow(page, "Settings");
  await see(page, "tr", /^process\.roles.*controller/);
}

/** @param {Page} page */
async function checkTopics(page) {
  await page.goto(origin + "/ui/topics");
  await reloadUntil(page, "tr", /^archive.*365\sdoff[\d.]+\sMiBlocal:\s1\sh$/);
  await see(page, "tr", /^customers.*no\slimitonoff$/);
  await inspectTables(page, "topics");
}

/** @param {Page} page */
async function checkTransactions(page) {
  await page.goto(origin + "/ui/transactions");
  await reloadUntil(page, ".stats div", /^Commit rate[1-9]/);
  await page.selectOption("#charts-span", "120");
  for (const series of ["commits", "aborts"]) {
    await page.waitForFunction((series) =>
      parseFloat(document.querySelector(`[data-series=${series}]`).textContent) > 0, series);
  }
  await inspectTables(page, "transactions");
  await follow(page, "Transactional ids");
  assert.equal(await page.locator("tbody tr").count(), 4);
  await inspectTables(page, "transactional-ids");
  await filter(page, "billing");
  await see(page, "tbody tr:only-child", /^billing-1open/);
  await follow(page, "billing-1");
  await see(page, "h1", "billing-1");
}

/** @type {(page: Page) => Promise<number>} */
const rowsOnScreen = (page) => page.$$eval(ROWS, (rows) => rows.map((r) => r.getBoundingClientRect())
  .filter((box) => box.top >= 0 && box.bottom <= innerHeight).length);

/** @param {Page} page */
async function checkCompactView(page) {
  await cause("unusual");
  await open(page, "orders");
  await follow(page, "Compact view");
  await open(page, "orders"); // The browser remembers the view.
  await inspectTables(page, "compact");
  await page.setViewportSize(LAPTOP);
  if (process.env.SCREENSHOTS) {
    await page.screenshot({ path: process.env.SCREENSHOTS + "/cluster-compact-laptop.png" });
  }
  const onLaptop = await rowsOnScreen(page);
  assert(onLaptop >= 20, `a laptop shows ${onLaptop} records`);
  await page.setViewportSize(PHONE);
  await page.$eval(".records", (list) => list.scrollIntoView());
  const onPhone = await rowsOnScreen(page);
  assert(onPhone >= 20, `a phone shows ${onPhone} records`);

  await search(page, "last-item");
  await see(page, "[data-compact] .excerpt mark", "last-item");
  await page.setViewportSize(LAPTOP);
  assert(await page.$eval(".excerpt", (e) =>
    e.querySelector("mark").getBoundingClientRect().right <= e.getBoundingClientRect().right), "the match is cut off");
  await page.getByLabel("Show the whole record").click();
  await see(page, ".detail h2", "Value");
  await inspect(page, "compact-expanded");

  await open(page, "orders");
  await follow(page, "Live tail");
  const newest = await page.locator("[data-place]").first().getAttribute("data-place");
  await page.locator(`${ROWS}:first-child:not(:has([data-place="${newest}"]))`).waitFor();
  await page.setViewportSize(LAPTOP);
  assert((await rowsOnScreen(page)) >= 20, "the live tail is not compact");
  await follow(page, "Full view");
  await see(page, "#progress", "live");
  assert((await rowsOnScreen(page)) < 10, "the full view is compact");
}

/** @param {Page} page */
async function checkStoppedNode(page) {
  await cause("stop");
  await openNode(page, 3);
  await reloadUntil(page, ".notice", "Node 3 is fenced");
  await inspect(page, "node-down");
  await follow(page, "Replicas");
  await see(page, "tbody tr:first-child", "offline");
  await inspectTables(page, "node-down-replicas");
  await follow(page, "Settings");
  await see(page, ".empty", "The settings are unknown");
}

withBrowser(async (browser) => {
  const page = await browser.newPage();
  const errors = [];
  page.setDefaultTimeout(60000);
  page.on("pageerror", (e) => errors.push(e.message));
  page.on("console", (m) => m.type() === "error" && errors.push(m.text()));
  for (const check of [checkNodes, checkTopics, checkCompactView, checkTransactions, checkStoppedNode]) {
    await check(page);
  }
  assert.deepEqual(errors, []);
});
