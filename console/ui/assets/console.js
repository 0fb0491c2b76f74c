// Conveniences of every page. Nothing depends on them.
"use strict";
(() => {
  const root = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)");
  const isDark = () => (root.dataset.theme ? root.dataset.theme === "dark" : system.matches);
  // A browser may forbid storage. The choice then lasts for one page.
  const withStorage = (use) => {
    try {
      return use(localStorage);
    } catch {
      return null;
    }
  };
  const chosen = withStorage((s) => s.getItem("theme"));
  if (chosen) root.dataset.theme = chosen;
  root.classList.add("script");

  const showTheme = () => document.getElementById("theme")?.setAttribute("aria-pressed", isDark());

  // Choosing the system's theme means following the system again.
  function switchTheme() {
    const dark = !isDark();
    if (dark === system.matches) {
      delete root.dataset.theme;
      withStorage((s) => s.removeItem("theme"));
    } else {
      root.dataset.theme = dark ? "dark" : "light";
      withStorage((s) => s.setItem("theme", root.dataset.theme));
    }
    showTheme();
  }

  /** @param {HTMLElement} button copies the first element of its box */
  async function copy(button) {
    const code = button.closest(".command, .document").firstElementChild, text = code.textContent;
    try {
      await navigator.clipboard.writeText(text);
    } catch {
      getSelection().selectAllChildren(code); // plain HTTP has no clipboard API
      document.oncopy = (event) => { // a selection lacks what is folded
        event.clipboardData.setData("text/plain", text);
        event.preventDefault();
      };
      const copied = document.execCommand("copy");
      document.oncopy = null;
      if (!copied) return;
    }
    button.textContent = "Copied";
    setTimeout(() => (button.textContent = "Copy"), 1500);
  }

  addEventListener("click", ({ target }) => {
    if (target.id === "theme") switchTheme();
    if (target.matches("button.copy")) copy(target);
  });
  addEventListener("toggle", ({ target, newState }) => {
    if (!target.popover || newState !== "open") return;
    target.querySelector(".field :is(input, select, textarea), button[type=button]").focus();
  }, true);
  addEventListener("keydown", (event) => {
    const search = document.querySelector("input[type=search]");
    if (event.key !== "/" || !search || event.target.matches("input, select, textarea")) return;
    event.preventDefault();
    search.select();
  });
  addEventListener("DOMContentLoaded", () => {
    showTheme();
    system.addEventListener("change", showTheme);
    document.querySelector("[popover][data-open]")?.showPopover();
  });
})();
