// SPDX-License-Identifier: Apache-2.0
// Line icons on a grid of 16 by 16.
import { svg } from "./dom.js";

const PATHS = {
  access:
    "M6 7.5a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5ZM1.5 13.5a4.5 4 0 0 1 9 0M11 2.7a2.5 2.5 0 0 1 0 4.6M12.5 10.2a4 4 0 0 1 2 3.3",
  alert: "M8 2 1.5 13.5h13L8 2ZM8 6.5v3.2M8 11.6v.1",
  check: "M8 14.5a6.5 6.5 0 1 0 0-13 6.5 6.5 0 0 0 0 13ZM5.2 8.2l2 2 3.7-4.2",
  chevron: "m6 4 4 4-4 4",
  clients: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  cluster: "M2 2.5h12v4.5H2ZM2 9h12v4.5H2ZM4.5 4.75h.1M4.5 11.25h.1",
  cross: "m4.5 4.5 7 7M11.5 4.5l-7 7",
  download: "M8 2v8M4.5 7 8 10.5 11.5 7M2.5 13.5h11",
  edit: "m2.5 13.5.7-3.2 7.8-7.8 2.5 2.5-7.8 7.8-3.2.7ZM9.5 4l2.5 2.5",
  file: "M3.5 1.5h6l3 3v10h-9ZM6 8h4M6 11h4",
  folder: "M1.5 3h4.5l1.5 2h7v8h-13Z",
  info: "M8 14.5a6.5 6.5 0 1 0 0-13 6.5 6.5 0 0 0 0 13ZM8 7.5V11M8 5v.1",
  keys: "M5 14a3 3 0 1 0 0-6 3 3 0 0 0 0 6ZM7.2 8.8 13.5 2.5M11.5 4.5l2 2M9.5 6.5 11 8",
  leases: "M8 14.5a6.5 6.5 0 1 0 0-13 6.5 6.5 0 0 0 0 13ZM8 4.5V8l2.5 1.5",
  lock: "M3.5 7h9v7h-9ZM5.5 7V4.5a2.5 2.5 0 0 1 5 0V7",
  maintenance:
    "M2 4.5h7M12 4.5h2M2 11.5h2M7 11.5h7M10.5 6a1.5 1.5 0 1 0 0-3 1.5 1.5 0 0 0 0 3ZM5.5 13a1.5 1.5 0 1 0 0-3 1.5 1.5 0 0 0 0 3Z",
  plus: "M8 3v10M3 8h10",
  search: "M7 12A5 5 0 1 0 7 2a5 5 0 0 0 0 10ZM10.6 10.6 14 14",
  settings: "M8 10a2 2 0 1 0 0-4 2 2 0 0 0 0 4ZM8 1.5l5.6 3.25v6.5L8 14.5l-5.6-3.25v-6.5Z",
  trash: "M2.5 4h11M6 4V2h4v2M4 4l.5 10h7L12 4",
  usage: "M2 14h12M4 11.5v-4M8 11.5v-9M12 11.5v-6",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export const renderIcon = (name) =>
  svg(
    "svg",
    { class: `icon icon-${name}`, viewBox: "0 0 16 16", "aria-hidden": "true" },
    svg("path", { d: PATHS[name] }),
  );
