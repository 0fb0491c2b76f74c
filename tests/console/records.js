// node records.js ORIGIN
// Uses the pages of records as a person would. records_test.go causes the events that it asks for.
"use strict";
const assert = require("node:assert/strict");
const { readFile } = require("node:fs/promises");
const { ROWS, cause, follow, inspect, open, press, search, see, withBrowser } = require("./person.js");

/** @typedef {import("playwright-core").Page} Page */

/** @param {Page} page */
async function checkDocuments(page) {
  await open(page, "orders");
  await search(page, "LAST-item");
  assert.equal(await page.locator(ROWS).count(), 1);
  await see(page, ".excerpt mark", "last-item");
  await page.getByLabel("Show the whole record").click();
  await see(page, ".tree mark", "last-item"); // visible, so the folds around it are open
  await see(page, ".tree .json-number", "9007199254740993");
  await inspect(page, "expanded");

  const visible = (hasText) => page.locator(".tree .json-string", { hasText }).first().isVisible();
  assert(!(await visible("tea")));
  await press(page, "Unfold all");
  assert(await visible("tea"));
  await press(page, "Fold all");
  assert(!(await visible("last-item")) && (await visible("paid")));
  await press(page, "Copy");
  await see(page, "button", "Copied");
  const copied = await page.evaluate(() => navigator.clipboard.readText());
  assert.equal(JSON.parse(copied).items.length, 21);
  assert.match(copied, /^ {2}"total": 19\.90,$/m);

  await press(page, "Send again");
  await page.getByLabel("To topic").fill("copies");
  await inspect(page, "resend");
  await follow(page, "Send again");
  await see(page, "[role=status]", "as offset 0 of copies-0");
  await inspect(page, "record");
}

/** @type {(page: Page) => Promise<object[]>} */
async function download(page) {
  const [file] = await Promise.all([page.waitForEvent("download"), press(page, "Download")]);
  return (await readFile(await file.path(), "utf8")).trimEnd().split("\n").map((l) => JSON.parse(l));
}

/** @param {Page} page */
async function checkExport(page) {
  await open(page, "orders");
  await follow(page, "Export");
  await inspect(page, "export");
  const all = await download(page), original = all.find((r) => r.key === "invoice");
  assert.equal(all.length, 61);
  await page.getByLabel("Search", { exact: true }).fill("customer-16");
  await see(page, "#export", "Press Update");
  await follow(page, "Update");
  assert.deepEqual((await download(page)).map((r) => r.value.order), [16, 33, 50]);

  await open(page, "copies");
  await follow(page, "Export");
  const [copy] = await download(page);
  for (const part of ["key", "value", "headers"]) assert.deepEqual(copy[part], original[part]);
}

/** @param {Page} page */
async function checkSearch(page) {
  await open(page, "orders");
  await search(page, '"total": 1');
  await inspect(page, "search");

  let release;
  const held = new Promise((resolve) => (release = resolve));
  await page.route(/progress=/, (route) => held.then(() => route.continue()));
  await open(page, "large");
  await search(page, "needle");
  await see(page, "#progress", /Searched [\d,]+ of 2,000 offsets/);
  await inspect(page, "progress");
  await press(page, "Stop");
  release();
  await press(page, "Continue the search");
  await see(page, "#progress", "Searched 2,000 offsets and found 3 records.");
  assert.deepEqual(await page.locator("[data-place]").allTextContents(), ["1,800", "900", "0"]);
  await page.unrouteAll();
}

/** @param {Page} page */
async function checkTail(page) {
  const row = (offset) => `tr:has([data-place="0:${offset}"])`;
  await open(page, "live");
  await follow(page, "Live tail");
  await see(page, ".empty", "Waiting for records");
  await cause("begin", "one");
  await see(page, row(0), "open transaction");
  await see(page, row(1), "held back");
  await cause("abort", "begin");
  await see(page, row(0), "aborted");
  await page.locator(row(1) + " .badge.warn").waitFor({ state: "detached" });
  await see(page, row(3), "open transaction");

  await cause("kill");
  await see(page, "#progress", "retrying");
  await inspect(page, "tail");
  await cause("start", "commit", "one");
  await see(page, row(3), "committed");
  await see(page, row(5), "plain");
  await see(page, "#progress", "live");
  assert.equal(await page.locator(ROWS).count(), 4);

  await press(page, "Pause");
  await cause("begin", "abort", "burst");
  assert.equal(await page.waitForRequest(/since=/, { timeout: 1500 }).catch(() => null), null);
  await press(page, "Resume");
  await see(page, ".gap", "skipped 52 offsets");
  for (let last = 157; last < 600; last += 150) {
    await see(page, row(last), "burst 149");
    await cause("burst");
  }
  await see(page, row(607), "burst 149");
  assert.equal(await page.locator(ROWS).count(), 300);
}

/** @param {Page} page has no JavaScript */
async function checkWithoutScript(page) {
  await open(page, "large");
  await search(page, "needle");
  while (await page.locator("#continue").count()) await follow(page, "Continue the search");
  await see(page, "#progress", "Searched 2,000 offsets and found 3 records.");

  await open(page, "copies");
  await page.getByLabel("Keys as").selectOption("hex");
  await follow(page, "Show");
  await open(page, "orders");
  assert.equal(await page.getByLabel("Keys as").inputValue(), "auto");
  await open(page, "copies");
  await follow(page, "0");
  await see(page, ".document", "69 6e 76");
  await page.locator("summary", { hasText: "address" }).click();
  await see(page, ".tree .json-string", "Lund");
  await press(page, "Send again");
  await follow(page, "Send again");
  await see(page, "[role=status]", "as offset 1 of copies-0");
}

withBrowser(async (browser) => {
  const page = await browser.newPage({ permissions: ["clipboard-read", "clipboard-write"] });
  const plain = await browser.newPage({ javaScriptEnabled: false });
  const errors = [];
  for (const p of [page, plain]) p.setDefaultTimeout(60000);
  page.on("pageerror", (e) => errors.push(e.message));
  page.on("console", (m) => {
    const whileDown = m.text().startsWith("Failed to load resource") && page.url().includes("live=");
    if (m.type() === "error" && !whileDown) errors.push(m.text());
  });
  await cause("orders", "large");
  for (const check of [checkDocuments, checkExport, checkSearch, checkTail]) await check(page);
  await page.close();
  await checkWithoutScript(plain);
  assert.deepEqual(errors, []);
});
