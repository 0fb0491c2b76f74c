// node crawl.js ORIGIN [PATH...]
// Follows every link of the console, inspects each page that shows something new for its
// section, and presses one button of each kind. Prints what is wrong, and exits with 1 if anything is.
// With paths, it visits only those.
"use strict";
const { chromium } = require("playwright-core");
const axe = require("axe-core");

const [origin, ...paths] = process.argv.slice(2);
const { SCREENSHOTS, CHROMIUM = "/usr/bin/chromium" } = process.env;
const LINKS_PER_SHAPE = 8;
const DESK = 1440; // the width at which every table fits
const BUTTONS = "button, summary";

// What a person would type, by the form's path, where the default values do not do.
const typed = {
  "/ui/access/add": { name: "alice" },
  "/ui/access/acls/allow": { user: "bob", actions: "read,write", resources: "orders shop.*" },
  "/ui/access/acls/deny": { user: "bob", actions: "all", resources: "shop.salaries" },
  "/ui/access/acls/revoke": { user: "bob", actions: "write", resources: "orders" },
  "/ui/access/why": { user: "bob", actions: "read", resources: "orders group:billing" },
  "/ui/access/quotas/set": { user: "*", value: "1048576" },
  "/ui/explain": { name: "billing" },
  "/ui/transactions/view": { name: "payments-1" },
  "/ui/topics/create": { name: "created" },
  "/ui/topics/delete": { confirm: (action) => action.searchParams.get("name") },
  "/ui/topics/schemas/add": { name: "text.avsc", text: '"string"' },
};

const problems = new Set();
const inspected = new Set(); // features
const buttons = new Map(); // by kind: {urls, rank, tried}
let page, count = 0, expectFailure = false;

function complain(text, url = page.url()) {
  const line = `${url.slice(origin.length, 140)}: ${text}`;
  if (!problems.has(line)) console.log("FAIL " + line);
  problems.add(line);
}

// These two run in the browser.
function kindOf(button) {
  const form = button.form ?? button.ownerDocument
    .getElementById(button.getAttribute("popovertarget"))?.querySelector("form");
  const label = button.textContent.replace(/[\d,]+/g, "N");
  if (button.id || button.matches(".copy, summary")) return button.id || button.tagName;
  return `"${label}" ${form?.getAttribute("action").split("?")[0]}`;
}

function describe(doc, path) {
  const all = (selector, f) => [...new Set([...doc.querySelectorAll(selector)].map(f))].sort();
  const text = doc.querySelector("main").textContent;
  return {
    links: all("a[href]", (a) => a.getAttribute("href")),
    features: [
      path, path + text.includes("<script>"), ...[
        /\S{200}/.test(doc.querySelector("h1").textContent),
        ...all("h2, th, button", (e) => e.textContent.replace(/[\d,]+/g, "")),
        ...all(".notice, .empty, .pager", (e) => e.className),
      ].map((feature) => path.split("/")[2] + " " + feature),
    ],
  };
}

const addAll = (set, values) => set.size < values.reduce((s, v) => s.add(v), set).size;
const openDetails = () => page.$$eval("details", (all) => all.forEach((d) => (d.open = true)));
const shapeOf = (url) => url.pathname + [...url.searchParams.keys()].sort();

// Reads pages without rendering them, and returns those with a new feature.
async function discover() {
  const queue = [origin + "/ui/"], seen = new Set(queue), shapes = new Map();
  const features = new Set(), found = [];
  for (const url of queue) {
    const response = await fetch(url), body = await response.text();
    if (response.status !== 200) complain("status " + response.status, url);
    if (!response.headers.get("Content-Type").startsWith("text/html")) continue;
    const { links, features: own } = await page.evaluate(([html, path]) =>
      describe(new DOMParser().parseFromString(html, "text/html"), path),
    [body, new URL(url).pathname]);
    if (response.ok && addAll(features, own)) found.push(url);
    for (const link of links.map((href) => new URL(href, url))) {
      if (link.origin !== origin) complain("a link to " + link, url);
      const shape = shapeOf(link), n = shapes.get(shape) ?? 0;
      const limit = link.searchParams.has("format") ? 1 : LINKS_PER_SHAPE;
      if (link.origin !== origin || link.hash || seen.has(link.href) || n >= limit) continue;
      shapes.set(shape, n + 1);
      seen.add(link.href);
      queue.push(link.href);
    }
  }
  console.log(`followed ${queue.length} links`);
  return found;
}

async function audit(options, name) {
  const violations = await page.evaluate(async (options) =>
    (await axe.run({ ...options, resultTypes: ["violations"] })).violations
      .map((v) => `${v.id}: ${v.nodes[0].html.slice(0, 160)}`), options);
  violations.forEach((v) => complain(v));
  if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) {
    complain("scrolls sideways at " + page.viewportSize().width + " px");
  }
  const { width } = page.viewportSize();
  const cut = await page.$$eval(".table", (all) =>
    all.filter((t) => t.scrollWidth > t.clientWidth).map((t) => t.ariaLabel));
  if (width === DESK) cut.forEach((label) => complain(`the table "${label}" is cut off`));
  for (const colorScheme of SCREENSHOTS ? ["dark", "light"] : []) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({
      path: `${SCREENSHOTS}/${name}-${width}-${colorScheme}.png`, fullPage: true,
      clip: { x: 0, y: 0, width, height: 1600 },
    });
  }
}

// Checks the page as it is now: dark on a phone, and light on a desk.
async function inspect(state = "") {
  const { pathname } = new URL(page.url());
  const { features } = await page.evaluate(() => describe(document, location.pathname));
  if (!state) await noteButtons();
  if (!addAll(inspected, state ? [state] : features)) return;
  const name = String(++count).padStart(2, paths.length ? "x" : "0") + pathname.replaceAll("/", "-");
  if (await page.locator("#injected, script:not([src])").count()) complain("a user's markup");
  await openDetails();
  await page.evaluate(axe.source);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 390, height: 800 });
  await audit({}, name);
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize({ width: DESK, height: 800 });
  await audit({ runOnly: ["color-contrast", "link-in-text-block"] }, name);
}

// A dialog's own buttons are pressed with the one that opens it.
const listButtons = () => page.$$eval(BUTTONS, (all) => all.map((b) => ({
  kind: b.closest("[popover]") ? "" : kindOf(b), risky: b.matches(".risky"),
})));

async function noteButtons() {
  // An action may answer with the page of its form, which has another address.
  const own = await page.evaluate(() => document.querySelector("[name=_page]")?.value);
  const isAction = own && new URL(own, origin).pathname !== new URL(page.url()).pathname;
  const url = isAction ? origin + own : page.url();
  for (const { kind, risky } of await listButtons()) {
    // What destroys comes last, and topics are destroyed after what depends on them.
    const rank = risky ? 1 + /delete$/.test(kind) + kind.endsWith("/ui/topics/delete") : 0;
    if (kind && !buttons.has(kind)) buttons.set(kind, { urls: new Set(), rank });
    buttons.get(kind)?.urls.add(url);
  }
}

async function submit(button) {
  const form = button.locator("xpath=ancestor::form");
  const action = new URL(await form.getAttribute("action"), origin);
  for (const [name, value] of Object.entries(typed[action.pathname] ?? {})) {
    const field = form.locator(`[name="${name}"]`);
    if (await field.count()) await field.fill(value.call ? value(action) : value);
  }
  if (!(await form.evaluate((f) => f.checkValidity()))) throw new Error("its form needs values");
  await Promise.all([page.waitForEvent("load"), button.click()]);
  const alert = page.locator("[role=alert]");
  if (await alert.count()) complain(await alert.first().textContent());
  await inspect();
  const copy = page.locator("[role=status] .copy"); // a secret's page cannot be loaded again
  if (await copy.count()) {
    await copy.click();
    buttons.get("BUTTON").tried = true;
  }
}

async function press(button, kind) {
  if (kind === "theme") return button.dblclick(); // there and back
  const target = await button.getAttribute("popovertarget");
  if (!target) return (await button.evaluate((b) => !!b.form)) ? submit(button) : button.click();
  const dialog = page.locator("#" + target);
  await button.click();
  await inspect(kind);
  await dialog.getByRole("button", { name: "Cancel" }).click();
  await dialog.waitFor({ state: "hidden" });
  await button.click();
  await submit(dialog.locator("button:not([type])"));
}

async function pressAll() {
  for (;;) {
    const [kind, entry] = [...buttons].filter(([, b]) => !b.tried)
      .sort(([, a], [, b]) => a.rank - b.rank)[0] ?? [];
    if (!kind) return;
    entry.tried = true;
    let failure = "it is on no page any more";
    for (const url of entry.urls) {
      if ((await fetch(url)).status !== 200) continue;
      await page.goto(url);
      await openDetails();
      const i = (await listButtons()).findIndex((b) => b.kind === kind);
      if (i < 0) continue;
      failure = await press(page.locator(BUTTONS).nth(i), kind).then(() => "", (e) => e.message);
      break;
    }
    if (failure) complain(`never pressed ${kind}: ${failure}`);
  }
}

async function checkFrame() {
  await page.goto(origin);
  await page.waitForURL(origin + "/ui/");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await page.waitForFunction(() => document.activeElement.id === "main");

  const background = () => page.$eval("html", (e) => getComputedStyle(e).backgroundColor);
  const light = await background();
  await page.click("#theme");
  await page.reload();
  if ((await background()) === light) complain("the chosen theme does not last");
  await page.click("#theme");
  if ((await background()) !== light) complain("the theme does not switch back");
  buttons.set("theme", { urls: new Set(), tried: true });
}

async function checkCharts() {
  const boxes = () => page.$$eval(".chart *:not(path), section", (all) =>
    JSON.stringify(all.map((e) => e.getBoundingClientRect())));
  const before = await boxes();
  for (let i = 0; i < 2; i++) await page.waitForResponse(/ui\/traffic/);
  await page.waitForFunction(() =>
    parseFloat(document.querySelector("[data-series=recordsIn]").textContent) > 0);
  if ((await boxes()) !== before) complain("new values move the page");
  await page.selectOption("#charts-span", "120");
  await inspect();
  await page.evaluate(() => Object.defineProperty(document, "hidden", { value: true }));
  await page.waitForTimeout(200); // for a poll that has just begun
  if (await page.waitForRequest(/ui\/traffic/, { timeout: 2500 }).catch(() => null)) {
    complain("a hidden page polls");
  }
}

async function checkRefusals() {
  expectFailure = true;
  await page.goto(origin + "/ui/nowhere");
  await inspect("not found");
  await page.setExtraHTTPHeaders({ "X-Forwarded-For": "192.0.2.1" });
  if ((await page.goto(origin + "/ui/")).status() !== 403) complain("open through a proxy");
  await inspect("refused");
  await page.setExtraHTTPHeaders({});
  expectFailure = false;
}

(async () => {
  const browser = await chromium.launch({
    executablePath: CHROMIUM,
    args: ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
  try {
    page = await browser.newPage({ viewport: { width: DESK, height: 800 } });
    page.setDefaultTimeout(60000);
    await page.addInitScript(`${kindOf}\n${describe}\nObject.assign(window, {kindOf, describe})`);
    page.on("console", (m) => {
      const expected = expectFailure && m.text().includes("status of 40");
      if (m.type() === "error" && !expected) complain(m.text());
    });
    page.on("pageerror", (e) => complain(e.message));
    page.on("dialog", (d) => (complain("a user's script ran"), d.dismiss()));
    page.on("request", (r) => r.url().startsWith(origin + "/") || complain("loads " + r.url()));
    if (!paths.length) {
      await checkFrame();
      await checkCharts();
      await checkRefusals();
      await page.goto(origin + "/ui/nodes");
    }
    for (const url of paths.length ? paths.map((path) => origin + path) : await discover()) {
      await page.goto(url);
      await inspect();
    }
    await pressAll();
  } finally {
    await browser.close();
  }
  console.log(`inspected ${count} pages and dialogs, and ${buttons.size} kinds of buttons`);
  process.exitCode = problems.size > 0 ? 1 : 0;
})();
