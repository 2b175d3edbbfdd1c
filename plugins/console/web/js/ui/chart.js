// SPDX-License-Identifier: Apache-2.0
// A line chart over time with marked events. Its legend shows the values under the pointer, or else the latest ones.
import { formatBytes, formatMoment } from "../lib/format.js";
import { listTicks, toPosition } from "../lib/period.js";
import { h, renderName, renderText, setChildren, svg } from "./dom.js";
import { renderCard } from "./widgets.js";

/** @import { Interval } from "../lib/period.js" */
/** @import { Tone } from "./widgets.js" */
/** @typedef {{timeMs: number, value: number}} Point */
/** @typedef {{name: string, points: Point[], tone?: Tone}} Series A missing step leaves a gap. Members have no tone. */
/** @typedef {{timeMs: number, tone: Tone, text: string}} Mark */
/** @typedef {Interval & {stepMs: number, unit: string, series: Series[], marks: Mark[]}} ChartData */

const COLOR_COUNT = 5;
/** Points that are more steps apart than this are not connected. */
const GAP_STEPS = 1.5;
/** Positions run from 0 to 100. Within this distance, the pointer is on a mark, and a drag is a click. */
const NEAR = 2;

/**
 * Rounds up to 1, 2, 4 or 6 times a power of ten, so that the middle of the axis is a round number too.
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 4, 6].find((factor) => factor * power >= value) ?? 10);
}

/**
 * @template {{timeMs: number}} Item
 * @param {Item[]} items
 * @param {number} timeMs
 * @param {number} distanceMsMax
 * @returns {Item | undefined}
 */
const findNearest = (items, timeMs, distanceMsMax) =>
  items
    .filter((item) => Math.abs(item.timeMs - timeMs) <= distanceMsMax)
    .sort((left, right) => Math.abs(left.timeMs - timeMs) - Math.abs(right.timeMs - timeMs))[0];

/** @type {(interval: Interval, countMax: number) => SVGElement} */
export function renderTimeAxis(interval, countMax) {
  const ticks = listTicks(interval, countMax).map(({ timeMs, label }) => {
    const position = toPosition(interval, timeMs);
    const x = `${position}%`;
    return [svg("line", { x1: x, x2: x, y2: 4 }), position < 96 && svg("text", { x, y: 16 }, label)];
  });
  return svg("svg", { class: "time-axis", "aria-hidden": "true" }, ticks);
}

/** @type {(tone: Tone | undefined, index: number) => string} */
const selectColor = (tone, index) => (tone ? `toned ${tone}` : `color-${index % COLOR_COUNT}`);

export class Chart {
  #lines = svg("g");
  #cursor = svg("path", { class: "cursor" });
  #plot = svg(
    "svg",
    { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img" },
    this.#lines,
    this.#cursor,
  );
  #axis = h("div", { class: "chart-axis", "aria-hidden": "true" });
  #times = h("div", { class: "chart-times", "aria-hidden": "true" });
  #legend = h("div", { class: "chart-legend" });
  #unit = h("span", { class: "muted" });
  #format;
  /** @type {ChartData} */
  #data = { fromMs: 0, toMs: 1, stepMs: 1, unit: "", series: [], marks: [] };
  /** @type {number | null} The position of the pointer. */
  #pointer = null;
  /** @type {number | null} The position at which a drag started. */
  #anchor = null;

  /**
   * @param {string} title
   * @param {(value: number) => string} format
   * @param {(interval: Interval) => void} onSelect It receives the interval across which the user has dragged.
   */
  constructor(title, format, onSelect) {
    this.#format = format;
    this.#plot.setAttribute("aria-label", `Chart of ${title}. The legend has the latest values.`);
    /** @param {PointerEvent} event */
    const follow = (event) => {
      const box = this.#plot.getBoundingClientRect();
      this.#pointer = Math.max(0, Math.min(100, (100 * (event.clientX - box.left)) / box.width));
      this.#showPointer();
      return this.#pointer;
    };
    this.#plot.addEventListener("pointermove", follow);
    this.#plot.addEventListener("pointerdown", (event) => {
      if (event.button !== 0) return;
      this.#anchor = follow(event);
      this.#plot.setPointerCapture(event.pointerId);
    });
    this.#plot.addEventListener("pointerup", (event) => {
      const end = follow(event);
      const [from, to] = [this.#anchor ?? end, end].sort((left, right) => left - right);
      this.#anchor = null;
      this.#showPointer();
      if (to - from > NEAR) onSelect({ fromMs: this.#toTimeMs(from), toMs: this.#toTimeMs(to) });
    });
    this.#plot.addEventListener("pointerleave", () => {
      this.#pointer = this.#anchor = null;
      this.#showPointer();
    });
    const body = h("div", { class: "chart" }, this.#axis, this.#plot, this.#times, this.#legend);
    this.element = renderCard(title, this.#unit, body);
  }

  /** @param {number} position */
  #toTimeMs(position) {
    return this.#data.fromMs + ((this.#data.toMs - this.#data.fromMs) * position) / 100;
  }

  /** @param {ChartData} data */
  update(data) {
    this.#data = data;
    this.#unit.textContent = data.unit;
    const { stepMs, series, marks } = data;
    const toX = (/** @type {number} */ timeMs) => toPosition(data, timeMs).toFixed(2);
    const highest = Math.max(0, ...series.flatMap(({ points }) => points.map(({ value }) => value)));
    const unit = this.#format === formatBytes ? 1024 ** Math.floor(Math.log2(highest || 1) / 10) : 1;
    const top = unit * roundUp(highest / unit || 1);
    const lines = series.map(({ points, tone }, i) => {
      const steps = points.map(({ timeMs, value }, j) => {
        const point = `${toX(timeMs)} ${(100 - (100 * value) / top).toFixed(2)}`;
        return j > 0 && timeMs - points[j - 1].timeMs <= GAP_STEPS * stepMs ? `L${point}` : `M${point}h0`;
      });
      return svg("path", { class: `series ${selectColor(tone, i)}`, d: steps.join("") });
    });
    // The worst tone comes last, so that it covers other marks of the same moment.
    const markLines = ["neutral", "good", "info", "warn", "bad"].map((tone) => {
      const xs = [...new Set(marks.filter((mark) => mark.tone === tone).map(({ timeMs }) => toX(timeMs)))];
      return (
        xs.length > 0 && [
          svg("path", { class: `mark ${tone}`, d: xs.map((x) => `M${x} -7V100`).join("") }),
          svg("path", { class: `mark-head ${tone}`, d: xs.map((x) => `M${x} -7h0`).join("") }),
        ]
      );
    });
    setChildren(
      this.#lines,
      svg("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" }),
      markLines,
      lines,
    );
    setChildren(
      this.#axis,
      [top, top / 2, 0].map((value) => h("span", {}, highest > 0 || !value ? this.#format(value) : "")),
    );
    this.#showPointer();
  }

  #showPointer() {
    const { fromMs, stepMs, series, marks } = this.#data;
    const pointer = this.#pointer;
    const newestMs = Math.max(...series.map(({ points }) => points.at(-1)?.timeMs ?? fromMs));
    const timeMs = pointer === null ? newestMs : this.#toTimeMs(pointer);
    this.#cursor.setAttribute("d", pointer === null ? "" : `M${pointer} 0V100H${this.#anchor ?? pointer}V0Z`);
    const mark = findNearest(marks, timeMs, this.#toTimeMs(NEAR) - fromMs);
    setChildren(
      this.#times,
      pointer === null
        ? renderTimeAxis(this.#data, 4.5)
        : h("b", {}, formatMoment(mark?.timeMs ?? timeMs), mark && [" · ", renderText(mark.text)]),
    );
    const entries = series.map(({ name, points, tone }, i) => {
      const point = findNearest(points, timeMs, stepMs);
      const swatch = h("i", { class: selectColor(tone, i) });
      return h(
        "span",
        {},
        swatch,
        tone ? name : renderName(name),
        h("b", {}, point ? this.#format(point.value) : "–"),
      );
    });
    setChildren(this.#legend, entries);
  }
}
