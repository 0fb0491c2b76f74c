// Draws a page's charts from the nodes' counters. It starts with their history, and polls only
// while the page is visible.
"use strict";
(() => {
  const INTERVAL = 2000, HOUR = 3600000, MAX_POINTS = 240, WIDTH = 600, HEIGHT = 100;
  const COUNTERS = ["recordsIn", "bytesIn", "bytesOut", "produces", "fetches", "otherRequests",
    "produceErrors", "fetchErrors"];
  const section = document.getElementById("charts");
  const state = document.getElementById("charts-state"), period = document.getElementById("charts-span");
  const pause = document.getElementById("charts-pause");
  /** @type {{time: number, nodes: Object}[]} The counters by node, the oldest first. */
  let samples = [];
  /** @type {Object<string, number>[]} Each has a time, and a value for each series. */
  let points = [];
  let current = false; // no poll is missing since the history was loaded
  let paused = false, polling = false, timer, pointer = null;

  // The rates between two polls. A node counts if it answered both and did not restart in between.
  function rates(old, now) {
    const point = { connections: 0 }, buckets = new Map();
    let produces = 0;
    for (const [id, b] of Object.entries(now)) {
      point.connections += b.connections;
      const a = old[id], seconds = (b.timeMs - a?.timeMs) / 1000;
      if (!(seconds > 0) || COUNTERS.some((key) => b[key] < a[key])) continue;
      for (const key of COUNTERS) point[key] = (point[key] ?? 0) + (b[key] - a[key]) / seconds;
      for (const key of a.transactions && b.transactions ? ["commits", "aborts"] : []) { // not v0.5.0
        point[key] = (point[key] ?? 0) + Math.max(b.transactions[key] - a.transactions[key], 0) / seconds;
      }
      produces += b.produces - a.produces;
      b.produceLatency.forEach(({ seconds, count }, i) =>
        buckets.set(seconds, (buckets.get(seconds) ?? 0) + count - a.produceLatency[i].count));
    }
    if (produces > 0) {
      point.median = quantile(buckets, produces * 0.5);
      point.p99 = quantile(buckets, produces * 0.99);
    }
    return point;
  }

  /** @returns {number} The chosen period, in milliseconds. */
  const span = () => period.value * 1000;

  // Computes the points of the period. The last one is that of the latest poll, and the others
  // average over as many samples as the width needs.
  function redraw() {
    const end = samples.at(-1)?.time, step = (0.9 * span()) / MAX_POINTS;
    let from = null;
    points = [];
    samples.forEach((s, i) => {
      if (s.time < end - span()) return;
      if (from && i === samples.length - 1) from = samples[i - 1];
      else if (from && s.time - from.time < step) return;
      if (from) points.push({ ...rates(from.nodes, s.nodes), time: s.time });
      from = s;
    });
    draw();
  }

  // Interpolates within the bucket that holds the rank, as Prometheus does.
  function quantile(buckets, rank) {
    let low = 0, below = 0;
    for (const [high, count] of buckets) {
      if (count >= rank) return low + ((high - low) * (rank - below)) / (count - below);
      [low, below] = [high, count];
    }
    return low;
  }

  function format(value, unit) {
    if (value === undefined) return "–";
    const digits = (n) => n.toLocaleString("en", { maximumFractionDigits: n < 1 ? 2 : +(n < 100) });
    if (unit === "seconds") return value < 1 ? digits(value * 1000) + " ms" : digits(value) + " s";
    const [step, names] = unit === "bytes"
      ? [1024, [" B", " KiB", " MiB", " GiB"]] : [1000, ["", " k", " M", " G"]];
    let i = 0;
    for (; value >= step && i < 3; i++) value /= step;
    return digits(value) + names[i];
  }

  // A round top of the scale, so that it seldom changes.
  function ceiling(max, unit) {
    if (unit === "bytes") return 2 ** Math.ceil(Math.log2(Math.max(max * 1.05, 1024)));
    max = Math.max(max * 1.05, unit === "seconds" ? 0.001 : 1);
    const power = 10 ** Math.floor(Math.log10(max));
    return power * [1, 2, 5, 10].find((n) => n * power >= max);
  }

  function path(name, d) {
    const element = document.createElementNS("http://www.w3.org/2000/svg", "path");
    element.setAttribute("class", name);
    element.setAttribute("d", d);
    return element;
  }

  function draw() {
    const last = points.at(-1);
    if (!last) return;
    const x = (p) => Math.round(WIDTH * (1 - (last.time - p.time) / span()));
    const distance = (p) => Math.abs(x(p) - pointer);
    const shown = pointer === null
      ? last : points.reduce((a, b) => (distance(a) < distance(b) ? a : b));
    for (const chart of section.querySelectorAll(".chart")) {
      const { unit } = chart.dataset, legend = [...chart.querySelectorAll("dd")];
      const values = (dd) => points.map((p) => p[dd.dataset.series]).filter((v) => v >= 0);
      const top = ceiling(Math.max(0, ...legend.flatMap(values)), unit);
      const paths = [path("grid", `M0 0H${WIDTH}M0 ${HEIGHT / 2}H${WIDTH}M0 ${HEIGHT}H${WIDTH}`)];
      const summaries = legend.map((dd, n) => {
        const key = dd.dataset.series, all = values(dd);
        const line = points.map((p, i) => {
          if (p[key] === undefined) return "";
          const at = `${x(p)} ${(HEIGHT * (1 - p[key] / top)).toFixed(1)}`;
          return points[i - 1]?.[key] === undefined ? `M${at}h0` : `L${at}`;
        });
        paths.splice(1, 0, path("series" + n, line.join("")));
        dd.textContent = format(shown[key], unit);
        return `${dd.previousSibling.textContent}: ` + (all.length === 0 ? "no data" :
          `between ${format(Math.min(...all), unit)} and ${format(Math.max(...all), unit)}`);
      });
      if (pointer !== null) paths.push(path("cursor", `M${x(shown)} 0V${HEIGHT}`));
      chart.querySelector("svg").replaceChildren(...paths);
      chart.querySelector("small").textContent = format(top, unit);
      chart.querySelector(".plot").setAttribute("aria-label", summaries.join(". "));
    }
  }

  function say(text) {
    if (state.textContent !== text) state.textContent = text;
  }

  async function poll() {
    clearTimeout(timer);
    if (paused || document.hidden) current = false;
    if (paused || document.hidden || polling) return;
    let wait = INTERVAL;
    polling = true;
    try {
      // The origin leaves out a password in the page's address, which fetch would reject.
      const response = await fetch(
        location.origin + section.dataset.source + (current ? "" : "?history=true"),
        { signal: AbortSignal.timeout(10000) });
      if (!response.ok) throw new Error();
      const { nodes, silent, history } = await response.json(), time = Date.now();
      if (!current) {
        samples = (history ?? []).map((m) => ({ time: time - m.ageMillis, nodes: m.nodes }));
        wait = INTERVAL / 4;
      }
      samples = [...samples.filter((s) => s.time > time - HOUR), { time, nodes }];
      current = true;
      say(silent ? "Without node " + silent.map((s) => s.node).join(", ") : "");
    } catch {
      current = false;
      say("No answer; retrying");
    }
    polling = false;
    timer = setTimeout(poll, wait);
    redraw();
  }

  period.addEventListener("change", redraw);
  pause.addEventListener("click", () => {
    paused = !paused;
    pause.textContent = paused ? "Resume" : "Pause";
    poll();
  });
  for (const plot of section.querySelectorAll(".plot")) {
    const follow = ({ type, clientX }) => {
      const { left, width } = plot.getBoundingClientRect();
      pointer = type === "pointerleave" ? null : (WIDTH * (clientX - left)) / width;
      draw();
    };
    plot.addEventListener("pointermove", follow);
    plot.addEventListener("pointerleave", follow);
  }
  document.addEventListener("visibilitychange", poll);
  poll();
})();
