// What the console's pages gain with script: refreshes, streams, charts and shortcuts. Links and forms work without it.
//
// The server renders all HTML. This file builds none, so no text of a client can become markup here.

/** @import Uplot from "./uplot/uPlot.esm.js" */
/** @typedef {"Count" | "Rate" | "Bytes" | "ByteRate" | "Millis"} Unit */
/** @typedef {{unit: Unit, endMs: number, stepMs: number, series: (number | null)[][]}} Chart */

const REFRESH_MS = 5000;
const TIMEOUT_MS = 15000;
const TYPING_PAUSE_MS = 200;
const PREPENDED_MAX = 500;
const FIELDS = "input, select, textarea";

/** The only way from a string to nodes that the content security policy leaves. It stays private to this module. */
const policy = /** @type {any} */ (window).trustedTypes?.createPolicy("responses", { createHTML: String });

/** @type {Map<HTMLElement, {plot: Uplot, shape: string}>} */
const plots = new Map();

/** The request for this page that is under way. A newer one cancels it. */
let loading = new AbortController();
let loadedAt = new Date();

/** @param {string} html a response of this console */
function parse(html) {
  const template = document.createElement("template");
  template.innerHTML = policy?.createHTML(html) ?? html;
  return template.content;
}

/** @param {string} text empty while the node responds */
function showConnection(text) {
  const status = document.getElementById("connection");
  if (status && status.textContent !== text) status.textContent = text;
}

async function refreshForever() {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
    const isBusy = document.activeElement?.matches(FIELDS) || getSelection()?.type === "Range";
    if (!document.hidden && !isBusy) await load({ "Sordini-Refresh": "1" });
  }
}

/**
 * Loads the page's URL again, and shows the result in place.
 * @param {HeadersInit} headers
 */
async function load(headers) {
  loading.abort();
  const { signal } = (loading = new AbortController());
  try {
    const response = await fetch(location.href, { headers, signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]) });
    // The session has ended, and the login form is next.
    if (response.redirected) return location.reload();
    const [shown, fresh] = [document, parse(await response.text())].map((page) => page.querySelector("main"));
    if (!shown || !fresh) throw new Error(`status ${response.status}`);
    morph(shown, fresh);
    loadedAt = new Date();
    showConnection("");
  } catch {
    if (!signal.aborted) showConnection(`This node does not respond. The page is from ${timeOfDay(loadedAt)} UTC.`);
    return;
  }
  await drawCharts();
}

/**
 * Changes only what differs, so that focus, scroll positions, typed text and open `details` stay.
 * @param {ChildNode} shown
 * @param {ChildNode} fresh
 */
function morph(shown, fresh) {
  if (shown.isEqualNode(fresh)) return;
  const isSame = shown instanceof Element && fresh instanceof Element && shown.tagName === fresh.tagName && shown.id === fresh.id;
  if (!isSame || shown.hasAttribute("data-chart") !== fresh.hasAttribute("data-chart")) return shown.replaceWith(fresh);
  for (const name of new Set([...shown.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === "open" || value === shown.getAttribute(name)) continue;
    if (value === null) shown.removeAttribute(name);
    else shown.setAttribute(name, value);
  }
  // The children of charts and streams are left alone, because this script fills them.
  if (shown.matches("[data-chart], [data-stream], #stream-status")) return;
  const [before, after] = [[...shown.childNodes], [...fresh.childNodes]];
  after.forEach((child, at) => (before[at] ? morph(before[at], child) : shown.append(child)));
  before.slice(after.length).forEach((child) => child.remove());
}

/**
 * Fills an element from server-sent events. A hidden tab closes its stream, because a browser opens only six connections to a host.
 * @param {Element} element
 */
function follow(element) {
  const url = new URL(element.getAttribute("data-stream") ?? "", location.href);
  const status = document.getElementById("stream-status");
  /** @type {EventSource | undefined} */
  let source;
  let hasEnded = false;
  const end = (/** @type {Node | string} */ why) => {
    hasEnded = true;
    source?.close();
    status?.replaceChildren(why);
  };
  /** @type {Record<string, (nodes: DocumentFragment) => void>} */
  const handlers = {
    append: (nodes) => element.append(nodes),
    prepend: (nodes) => {
      element.prepend(nodes);
      while (element.childElementCount > PREPENDED_MAX) element.lastElementChild?.remove();
    },
    status: (nodes) => status?.replaceChildren(nodes),
    end,
  };
  const connect = () => {
    source?.close();
    if (document.hidden || hasEnded) return;
    source = new EventSource(url);
    for (const [name, handle] of Object.entries(handlers)) {
      source.addEventListener(name, (event) => {
        // The URL keeps the last event's id, because a new EventSource sends no Last-Event-ID.
        if (event.lastEventId) url.searchParams.set("last", event.lastEventId);
        handle(parse(event.data));
      });
    }
    // The server ends every connection after a while, so one error alone is no failure.
    let errors = 0;
    source.onopen = () => {
      errors = 0;
      showConnection("");
    };
    source.onerror = () => {
      if (source?.readyState === EventSource.CLOSED) end("The node has refused the stream. Reload the page to see why.");
      else if (++errors > 1) showConnection("This node does not respond.");
    };
  };
  document.addEventListener("visibilitychange", connect);
  connect();
}

async function drawCharts() {
  for (const [element, { plot }] of plots) {
    if (element.isConnected) continue;
    plot.destroy();
    plots.delete(element);
    resizes.unobserve(element);
  }
  if (!document.querySelector("[data-chart]")) return;
  const { default: Plot } = await import("./uplot/uPlot.esm.js");
  for (const element of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll("[data-chart]"))) {
    /** @type {Chart} */
    const chart = JSON.parse(element.dataset.chart ?? "");
    const times = chart.series[0].map((_, at, all) => chart.endMs - (all.length - 1 - at) * chart.stepMs);
    const shape = `${chart.unit} ${chart.series.length} ${dark.matches}`;
    const drawn = plots.get(element);
    if (drawn?.shape === shape) {
      drawn.plot.setData([times, ...chart.series]);
      continue;
    }
    drawn?.plot.destroy();
    element.replaceChildren();
    plots.set(element, { plot: new Plot(options(Plot, element, chart), [times, ...chart.series], element), shape });
    resizes.observe(element);
  }
}

/**
 * @param {typeof Uplot} Plot
 * @param {HTMLElement} element
 * @param {Chart} chart
 * @returns {Uplot.Options}
 */
function options(Plot, element, { unit, series }) {
  const style = getComputedStyle(element);
  const color = (/** @type {string} */ name) => style.getPropertyValue(`--${name}`);
  const axis = { stroke: color("muted"), font: `11px ${style.fontFamily}`, ticks: { show: false } };
  // The ticks of bytes are round in KiB and MiB.
  const incrs = unit.startsWith("Byte") ? Array.from({ length: 60 }, (_, power) => 2 ** power) : undefined;
  const lines = series.map((_, at) => color(`line-${at % 5}`));
  return {
    width: element.clientWidth,
    height: element.clientHeight,
    ms: 1,
    tzDate: (ms) => Plot.tzDate(new Date(ms), "Etc/UTC"),
    padding: [8, 30, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: "page" } },
    scales: { y: { range: (_, __, max) => [0, Math.max(max * 1.1, incrs || unit === "Count" ? 4 : 1)] } },
    axes: [
      {
        ...axis,
        size: 26,
        space: 66,
        incrs: [10, 20, 30, 60, 120, 300, 600, 900, 1200, 1800, 3600].map((seconds) => seconds * 1000),
        grid: { show: false },
        values: (_, ticks, __, ___, stepMs) => ticks.map((ms) => timeOfDay(new Date(ms)).slice(0, stepMs < 60000 ? 8 : 5)),
      },
      { ...axis, size: incrs ? 68 : 52, space: 32, incrs, grid: { stroke: color("border"), width: 1 }, values: (_, ticks) => ticks.map((it) => format(it, unit)) },
    ],
    series: [{}, ...lines.map((stroke) => ({ stroke, fill: lines.length < 3 ? `${stroke}14` : undefined, width: 1.5, points: { show: false } }))],
    hooks: { setCursor: [(plot) => showValues(plot, element, unit)] },
  };
}

/**
 * Puts the values under the cursor into the legend, or else the latest.
 * @param {Uplot} plot
 * @param {HTMLElement} element
 * @param {Unit} unit
 */
function showValues({ cursor, data }, element, unit) {
  const at = cursor.idx ?? data[0].length - 1;
  element.parentElement?.querySelectorAll(".legend b").forEach((label, line) => {
    const value = data[line + 1]?.[at];
    label.textContent = typeof value === "number" ? format(value, unit) : "–";
  });
  const time = element.parentElement?.querySelector("figcaption time");
  if (time) time.textContent = typeof cursor.idx === "number" ? timeOfDay(new Date(data[0][at])) : "";
}

/**
 * Rounds as `Unit::format` of the server does.
 * @param {number} value
 * @param {Unit} unit
 */
function format(value, unit) {
  const scales = { Byte: [" B", " KiB", " MiB", " GiB", " TiB", " PiB"], Millis: [" ms", " s"], Count: ["", "k", "M", "G", "T"] };
  const isBytes = unit.startsWith("Byte");
  const [base, names] = isBytes ? [1024, scales.Byte] : [1000, unit === "Millis" ? scales.Millis : scales.Count];
  let scale = 0;
  for (; Math.round(Math.abs(value)) >= base && scale + 1 < names.length; scale++) value /= base;
  const digits = Math.abs(value) < 0.1 ? 2 : Math.abs(value) < 100 ? 1 : 0;
  return Number(value.toFixed(digits)) + names[scale] + (unit.endsWith("Rate") ? "/s" : "");
}

/** @param {Date} date */
function timeOfDay(date) {
  return date.toISOString().slice(11, 19);
}

/** @param {Element} button */
async function copy(button) {
  const code = button.parentElement?.querySelector("code");
  if (!code) return;
  try {
    await navigator.clipboard.writeText(code.textContent ?? "");
    button.classList.add("copied");
    setTimeout(() => button.classList.remove("copied"), 1500);
  } catch {
    // Browsers offer the clipboard only on localhost and over HTTPS, so the text is selected for the user to copy.
    getSelection()?.selectAllChildren(code);
  }
}

const dark = matchMedia("(prefers-color-scheme: dark)");
dark.addEventListener("change", drawCharts);

const resizes = new ResizeObserver(() => {
  for (const [element, { plot }] of plots) plot.setSize({ width: element.clientWidth, height: element.clientHeight });
});

document.addEventListener("click", ({ target }) => {
  const button = target instanceof Element && target.closest("button.copy");
  if (button) copy(button);
});

document.addEventListener("keydown", (event) => {
  const field = document.querySelector("input[type=search], input[name=filter]");
  if (event.key !== "/" || event.ctrlKey || event.metaKey || document.activeElement?.matches(FIELDS)) return;
  if (!(field instanceof HTMLInputElement)) return;
  event.preventDefault();
  field.focus();
  field.select();
});

// The node refuses a form that is too large, and its page could not have the typed text.
document.addEventListener("submit", (event) => {
  const form = event.target;
  if (!(form instanceof HTMLFormElement) || !form.dataset.sizeMax) return;
  const params = [...new FormData(form)].map(([name, value]) => [name, String(value).replaceAll("\n", "\r\n")]);
  if (String(new URLSearchParams(params)).length < Number(form.dataset.sizeMax) - 100) return;
  event.preventDefault();
  showConnection("This form is too large for the console. Shorten it, or use the command line.");
});

let typing = 0;
document.addEventListener("input", ({ target }) => {
  const form = target instanceof Element && target.closest("form.search");
  if (!(form instanceof HTMLFormElement)) return;
  clearTimeout(typing);
  typing = setTimeout(() => {
    const params = [...new FormData(form)].map(([name, value]) => [name, String(value)]);
    history.replaceState(null, "", `?${new URLSearchParams(params)}`);
    load({});
  }, TYPING_PAUSE_MS);
});

document.querySelectorAll("[data-stream]").forEach(follow);
if (document.querySelector("main[data-live]")) refreshForever();
drawCharts();
