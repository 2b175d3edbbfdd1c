// SPDX-License-Identifier: Apache-2.0
// A line chart over time, whose legend shows the values under the pointer or else the latest ones.
import { formatClock } from "../lib/format.js";
import { h, renderName, setChildren, svg } from "./dom.js";
import { renderCard } from "./widgets.js";

/** @typedef {{name: string, values: (number | null)[]}} Series A null value leaves a gap. */
/** @typedef {{timesMs: number[], series: Series[], top?: number}} ChartData `top` fixes the upper end of the axis. */

const WINDOW_MS_MIN = 20_000;
const COLOR_COUNT = 5;

/**
 * Rounds up to 1, 2, 4 or 6 times a power of ten, so that the middle of the axis is a round number too.
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 4, 6].find((factor) => factor * power >= value) ?? 10);
}

export class Chart {
  #plot = svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img" });
  #axis = h("div", { class: "chart-axis", "aria-hidden": "true" });
  #times = h("div", { class: "chart-times", "aria-hidden": "true" });
  #legend = h("div", { class: "chart-legend" });
  #format;
  /** @type {ChartData} */
  #data = { timesMs: [], series: [] };
  /** @type {number | null} The position of the pointer, from 0 to 100. */
  #pointer = null;

  /**
   * @param {string} title
   * @param {string} unit
   * @param {(value: number) => string} format
   */
  constructor(title, unit, format) {
    this.#format = format;
    this.#plot.setAttribute("aria-label", `Chart of ${title}. The legend has the latest values.`);
    this.#plot.addEventListener("pointermove", (event) => {
      const box = this.#plot.getBoundingClientRect();
      this.#pointer = (100 * (event.clientX - box.left)) / box.width;
      this.update(this.#data);
    });
    this.#plot.addEventListener("pointerleave", () => {
      this.#pointer = null;
      this.update(this.#data);
    });
    const body = h("div", { class: "chart" }, this.#axis, this.#plot, this.#times, this.#legend);
    this.element = renderCard(title, h("span", { class: "muted" }, unit), body);
  }

  /** @param {ChartData} data */
  update(data) {
    this.#data = data;
    const { timesMs, series } = data;
    const endMs = timesMs.at(-1) ?? Date.now();
    const windowMs = Math.max(WINDOW_MS_MIN, endMs - (timesMs[0] ?? endMs));
    const xs = timesMs.map((timeMs) => 100 - (100 * (endMs - timeMs)) / windowMs);
    const highest = Math.max(0, ...series.flatMap(({ values }) => values.map((value) => value ?? 0)));
    const top = data.top ? Math.max(data.top, highest) : roundUp(highest || 1);
    const pointer = this.#pointer ?? 100;
    const distances = xs.map((x) => Math.abs(x - pointer));
    const selected = distances.indexOf(Math.min(...distances));

    const lines = series.map(({ values }, i) => {
      const steps = values.map((value, j) => {
        if (value === null) return "";
        const point = `${xs[j].toFixed(2)} ${(100 - (100 * value) / top).toFixed(2)}`;
        return typeof values[j - 1] === "number" ? `L${point}` : `M${point}h0`;
      });
      return svg("path", { class: `series color-${i % COLOR_COUNT}`, d: steps.join("") });
    });
    const cursor = this.#pointer !== null && selected >= 0 ? `M${xs[selected]} 0V100` : "";
    setChildren(this.#plot, svg("path", { class: "grid", d: `M0 0H100M0 50H100M0 100H100${cursor}` }), lines);
    const hasScale = highest > 0 || Boolean(data.top);
    setChildren(
      this.#axis,
      [top, top / 2, 0].map((value) => h("span", {}, hasScale || !value ? this.#format(value) : "")),
    );
    setChildren(
      this.#times,
      [endMs - windowMs, endMs].map((timeMs) => h("span", {}, formatClock(timeMs))),
    );
    const entries = series.map(({ name, values }, i) => {
      const value = values[selected] ?? null;
      const swatch = h("i", { class: `color-${i % COLOR_COUNT}` });
      return h("span", {}, swatch, renderName(name), h("b", {}, value === null ? "–" : this.#format(value)));
    });
    setChildren(this.#legend, entries);
  }
}
