// The page with the charts of this member. Lines differ in their dashes as well as their colour.

import { call } from "./api.js";
import { fill, h, svg } from "./dom.js";
import { latency, rounded, size, time } from "./format.js";
import { go } from "./route.js";
import { choice, empty, heading, poll } from "./widgets.js";

/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {(value: number) => string} format
 * @property {[string, keyof Sample][]} lines
 */

/** @type {Chart[]} */
const CHARTS = [
  {
    title: "Requests per second",
    format: rounded,
    lines: [["Writes", "writes"], ["Reads", "reads"], ["Failed", "failures"]],
  },
  {
    title: "Latency",
    format: latency,
    lines: [["Write median", "writeMedian"], ["Write p99", "writeP99"], ["Read p99", "readP99"]],
  },
  { title: "Fsync time", format: latency, lines: [["Median", "fsyncMedian"], ["p99", "fsyncP99"]] },
  { title: "Database size", format: size, lines: [["Size", "size"]] },
];

const MINUTES = [5, 15, 60];

/** The size of a plot in its own units. It is stretched to its place. */
const WIDTH = 600;
const HEIGHT = 100;

/** @param {Page} page */
export function showCharts({ root, params, session, signal }) {
  const chosen = MINUTES.find((it) => String(it) === params.minutes);
  const choose = (/** @type {string} */ it) => go("charts", { minutes: String(parseInt(it)) });
  const spans = h("div");
  root.append(heading("Charts", `The work of member ${session.member}.`, spans));
  poll(root, { signal, intervalMs: 5000 }, () => call("samples", {}, signal), (all) => {
    // By default, the shortest span that holds all samples.
    const minutes = chosen ?? MINUTES.find((it) => it * 60 >= (all[0]?.age ?? 0)) ?? 60;
    fill(spans, choice("Time span", MINUTES.map((it) => `${it} min`), `${minutes} min`, choose));
    const recent = all.filter((sample) => sample.age <= minutes * 60);
    const samples = condensed(recent, minutes / MINUTES[0]);
    if (samples.length === 0) {
      const text = "The member takes a sample every five seconds.";
      return [h("div", "card", empty("chart", "No samples yet", text))];
    }
    return [h("div", "charts", ...CHARTS.map((chart) => chartCard(chart, samples, minutes)))];
  });
}

/**
 * Joins each `count` samples, so that a line stays readable. It keeps the highest 99th percentile,
 * and the mean of everything else.
 * @param {Sample[]} samples
 * @param {number} count
 */
function condensed(samples, count) {
  const joined = [];
  for (let end = samples.length; end > 0; end -= count) {
    const group = samples.slice(Math.max(end - count, 0), end);
    const sample = { ...samples[end - 1] };
    for (const [, name] of CHARTS.flatMap((chart) => chart.lines)) {
      const values = group.flatMap((it) => it[name] ?? []);
      if (values.length === 0) continue;
      const mean = values.reduce((sum, value) => sum + value) / values.length;
      sample[name] = name.endsWith("P99") ? Math.max(...values) : mean;
    }
    joined.unshift(sample);
  }
  return joined;
}

/**
 * @param {Chart} chart
 * @param {Sample[]} samples
 * @param {number} minutes
 */
function chartCard({ title, format, lines }, samples, minutes) {
  const highest = Math.max(...lines.flatMap(([, name]) => samples.map((it) => it[name] ?? 0)));
  const top = ceiling(highest || (format === latency ? 0.01 : 1), format === size);
  const x = (/** @type {Sample} */ sample) => WIDTH * (1 - sample.age / (minutes * 60));
  const cursor = svg("path", { class: "cursor" });
  const attributes = {
    viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
    preserveAspectRatio: "none",
    role: "img",
    "aria-label": `${title}: at most ${format(highest)} in the last ${minutes} minutes`,
  };
  const grid = [0, HEIGHT / 2, HEIGHT].map((y) => `M0 ${y}H${WIDTH}`).join("");
  const plot = svg("svg", attributes, svg("path", { class: "grid", d: grid }), cursor,
    ...lines.map(([, name], index) => {
      const points = samples.map((sample) => ({ x: x(sample), value: sample[name] }));
      const { line, dots } = paths(points, top);
      return svg("g", { class: `series series-${index}` },
        svg("path", { d: line }), svg("path", { class: "dots", d: dots }));
    }));
  const legend = h("div", "legend");
  const moment = h("span", "muted small");
  const taken = Date.now();
  const read = (/** @type {Sample} */ sample) => {
    fill(moment, time(taken - sample.age * 1000));
    fill(legend, ...lines.map(([label, name], index) => {
      const value = sample[name];
      const line = svg("path", { class: `series series-${index}`, d: "M1 4H19" });
      return h("span", {}, svg("svg", { viewBox: "0 0 20 8", "aria-hidden": "true" }, line),
        h("span", "muted", label), h("strong", {}, value === null ? "–" : format(value)));
    }));
  };
  const rest = () => {
    cursor.removeAttribute("d");
    read(samples[samples.length - 1]);
  };
  plot.addEventListener("pointerleave", rest);
  plot.addEventListener("pointermove", (event) => {
    const box = plot.getBoundingClientRect();
    const at = ((event.clientX - box.left) / box.width) * WIDTH;
    const nearest = samples.reduce((a, b) => (Math.abs(x(a) - at) < Math.abs(x(b) - at) ? a : b));
    cursor.setAttribute("d", `M${x(nearest)} 0V${HEIGHT}`);
    read(nearest);
  });
  rest();
  const labels = (/** @type {string} */ style, /** @type {string[]} */ texts) =>
    h("div", `${style} muted small`, ...texts.map((text) => h("span", {}, text)));
  return h("section", "card padded stack",
    h("div", "bar", h("h2", {}, title), moment),
    h("div", "plot", labels("y-axis", [top, top / 2, 0].map(format)), plot,
      labels("x-axis", [60, 30, 0].map((seconds) => time(taken - minutes * seconds * 1000)))),
    legend);
}

/**
 * Returns a line through the points, with gaps where nothing was measured, and dots for the points
 * between two gaps.
 * @param {{x: number, value: number | null}[]} points
 * @param {number} top
 */
function paths(points, top) {
  const isGap = (/** @type {number} */ index) => (points[index]?.value ?? null) === null;
  let line = "";
  let dots = "";
  for (const [index, { x, value }] of points.entries()) {
    if (value === null) continue;
    const place = `${x.toFixed(1)} ${(HEIGHT * (1 - value / top)).toFixed(1)}`;
    if (isGap(index - 1) && isGap(index + 1)) dots += `M${place}h0.01`;
    else line += `${isGap(index - 1) ? "M" : "L"}${place}`;
  }
  return { line, dots };
}

/**
 * Returns a round number that is at least the value.
 * @param {number} value
 * @param {boolean} isBinary
 */
function ceiling(value, isBinary) {
  if (isBinary) return 2 ** Math.ceil(Math.log2(Math.max(value, 2)));
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 1.2, 1.6, 2, 3, 4, 6, 8].find((step) => step * power >= value) ?? 10);
}
