// Continues a search, follows a live tail, updates the states of transactions, and expands records
// in place. The server renders all of it; this script only moves elements between pages.
"use strict";
(() => {
  const INTERVAL = 1000, RETRY = 2000, TIMEOUT = 15000;
  const MAX_ROWS = 300; // of a live tail
  const list = document.querySelector(".records");
  const progress = document.getElementById("progress");
  let quietUntil = 0; // no polls, so that none takes the message that an action leaves for its page
  let expansions = 0;
  let pauseTail = () => {};

  /** The server has answered with an error, whose message is for the user. */
  class Refusal extends Error {}

  /**
   * @param {string} url
   * @returns {Promise<Response>}
   */
  // The origin leaves out a password in the page's address, which fetch would reject.
  const request = (url) => fetch(location.origin + url, { signal: AbortSignal.timeout(TIMEOUT) });

  /**
   * @param {string} url
   * @param {string} needed selects an element that the page has unless it has failed
   * @returns {Promise<Document>}
   */
  async function load(url, needed) {
    const page = new DOMParser().parseFromString(await (await request(url)).text(), "text/html");
    if (page.querySelector(needed)) return page;
    const reason = page.querySelector(".notice.bad")?.textContent;
    throw reason ? new Refusal(reason) : new Error("no page");
  }

  /** @param {unknown} error */
  const explain = (error) => (error instanceof Refusal ? error.message : "No answer from the broker.");

  /**
   * @param {string} tag
   * @param {string} className
   * @param {...(Node|string)} children
   */
  function element(tag, className, ...children) {
    const e = Object.assign(document.createElement(tag), { className });
    e.append(...children);
    return e;
  }

  /**
   * @param {string} className
   * @param {...(Node|string)} children
   */
  const wideRow = (className, ...children) =>
    element("tr", className, Object.assign(element("td", "", ...children), { colSpan: 5 }));

  /** @param {ParentNode} root */
  const rowsOf = (root) => [...root.querySelectorAll(".records > .table > table > tbody > tr")];

  /** @param {Element} row */
  const placeOf = (row) => row.querySelector("[data-place]")?.dataset.place;

  /**
   * Calls step again and again while the page is visible.
   * @param {() => Promise<void>} step
   */
  async function repeat(step) {
    for (let wait = INTERVAL; ; ) {
      await new Promise((resolve) => setTimeout(resolve, wait));
      if (document.hidden || performance.now() < quietUntil) continue;
      wait = await step().then(() => INTERVAL, () => RETRY);
    }
  }

  /**
   * Takes the rows and notices of the next page.
   * @param {Document} page
   * @param {"append"|"prepend"} where
   */
  function merge(page, where) {
    const notices = document.getElementById("notices"), fresh = page.getElementById("notices");
    if (!notices.isEqualNode(fresh)) notices.replaceChildren(...fresh.childNodes);
    const undecoded = page.getElementById("undecoded");
    if (undecoded && !document.getElementById("undecoded")) notices.after(undecoded);
    const rows = rowsOf(page), old = rowsOf(document);
    if (old.length === 0) {
      const next = page.querySelector(".records");
      if (!list.isEqualNode(next)) list.replaceChildren(...next.childNodes);
    } else {
      const shown = new Set(old.map(placeOf)); // a partition that failed is read again
      old[0].parentElement[where](...rows.filter((row) => !shown.has(placeOf(row))));
    }
    showHeld();
  }

  function showHeld() {
    const notice = document.getElementById("held");
    if (notice) notice.hidden = !list.querySelector("[data-pending]");
  }

  async function updateStates() {
    const pending = [...document.querySelectorAll("[data-pending]")];
    if (pending.length === 0) return;
    const response = await request(document.getElementById("states").dataset.source +
      "&records=" + pending.map((e) => e.dataset.pending));
    if (!response.ok) throw new Error(response.statusText);
    const states = await response.json();
    for (const e of pending) {
      const state = states[e.dataset.pending];
      if (state.pending === e.dataset.pending) continue;
      e.replaceChildren(...state.labels.flatMap((l) => [" ", element("span", "badge " + l.tone, l.text)]));
      if (state.pending) e.dataset.pending = state.pending;
      else delete e.dataset.pending;
    }
    showHeld();
  }

  /**
   * Searches on until the page is full, the topic ends, or the user stops it.
   * @param {HTMLAnchorElement} link leads to the next part of the search
   */
  function continueSearch(link) {
    const button = Object.assign(element("button", ""), { id: "stop", type: "button" });
    let run = null; // identifies the loop that may change the page
    link.replaceWith(button);

    async function search() {
      const mine = (run = {});
      button.textContent = "Stop";
      try {
        while (link?.dataset.fill > rowsOf(document).length) {
          const page = await load(link.getAttribute("href"), "#progress");
          if (run !== mine) return;
          progress.replaceChildren(...page.getElementById("progress").childNodes);
          link = page.getElementById("continue");
          const onward = page.querySelector(".pager > :last-child");
          if (onward) document.querySelector(".pager > :last-child").replaceWith(onward);
          merge(page, "append");
        }
        button.replaceWith(...(link ? [link] : []));
      } catch (error) {
        if (run !== mine) return;
        document.getElementById("notices").replaceChildren(element("div", "notice warn", explain(error)));
        stop();
      }
    }

    function stop() {
      run = null;
      button.textContent = "Continue the search";
    }

    button.addEventListener("click", () => (run ? stop() : search()));
    search();
  }

  /** @param {HTMLElement} tail */
  function follow(tail) {
    const button = document.getElementById("pause");
    let next = tail.dataset.next, paused = false;

    /** @type {(tone: string, state: string, detail?: string) => void} */
    function say(tone, state, detail = "") {
      if (progress.textContent === state + detail) return;
      progress.replaceChildren(element("span", "badge " + tone, state), element("span", "muted", detail));
    }

    /** @param {boolean} now */
    function setPaused(now) {
      paused = now;
      button.textContent = paused ? "Resume" : "Pause";
      say("plain", paused ? "paused" : "connecting");
    }

    /** @param {Document} page */
    function show(page) {
      const { dataset } = page.getElementById("tail");
      if ("recreated" in dataset) list.replaceChildren();
      const skipped = page.getElementById("skipped")?.content;
      if (skipped) {
        const above = rowsOf(page).at(-1), gap = wideRow("gap", skipped);
        if (above) above.after(gap);
        else if (rowsOf(document).length > 0) rowsOf(document)[0].before(gap);
        else page.querySelector(".records .empty").append(element("p", "", ...gap.firstChild.childNodes));
      }
      document.querySelector(".lead").replaceChildren(...page.querySelector(".lead").childNodes);
      merge(page, "prepend");
      rowsOf(document).slice(MAX_ROWS).forEach((row) => row.remove());
      next = dataset.next;
    }

    button.addEventListener("click", () => setPaused(!paused));
    pauseTail = () => setPaused(true);
    repeat(async () => {
      if (paused) return;
      try {
        const page = await load(next, "#tail");
        if (paused) return;
        show(page);
        say("good", "live");
      } catch (error) {
        if (!paused) say("warn", "retrying", explain(error));
        throw error;
      }
    });
  }

  /**
   * Shows or hides the parts and actions of the record's own page below its row.
   * @param {HTMLElement} button
   */
  async function expand(button) {
    const row = button.closest("tr"), open = button.ariaExpanded !== "true";
    button.ariaExpanded = String(open);
    if (!open) return row.nextElementSibling?.remove(); // a live tail may have dropped it
    pauseTail(); // or the row would move away
    const detail = wideRow("detail", element("span", "muted", "Loading…"));
    row.after(detail);
    try {
      const page = await load(row.querySelector("[data-place]").getAttribute("href"), "#states");
      const prefix = `x${++expansions}`; // ids are unique only within their page
      for (const name of ["id", "for", "popovertarget", "aria-describedby"]) {
        for (const e of page.querySelectorAll(`[${name}]`)) {
          e.setAttribute(name, prefix + e.getAttribute(name));
        }
      }
      for (const e of page.querySelectorAll("[role=region]")) e.ariaLabel += " of " + placeOf(row);
      detail.firstChild.replaceChildren(...page.querySelectorAll(".heading > .actions, main > section"));
    } catch (error) {
      detail.firstChild.replaceChildren(element("div", "notice warn", explain(error)));
    }
  }

  addEventListener("click", ({ target }) => {
    if (target.matches("button.expand")) expand(target);
    if (!target.matches("button.unfold-all, button.fold-all")) return;
    for (const fold of target.closest(".document").querySelectorAll("details")) {
      fold.open = target.matches(".unfold-all") || fold.parentElement.matches(".tree");
    }
  });
  addEventListener("submit", () => (quietUntil = performance.now() + 5000));
  addEventListener("input", () => document.getElementById("export")?.replaceChildren(
    element("div", "empty", "Press Update to see the new range."))); // the link has the old one
  repeat(updateStates);
  const tail = document.getElementById("tail"), link = document.querySelector("#continue[data-fill]");
  if (tail) follow(tail);
  if (link) continueSearch(link);
})();
