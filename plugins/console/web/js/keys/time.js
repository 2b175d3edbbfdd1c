// SPDX-License-Identifier: Apache-2.0
// Shows when a revision was written.
import { formatDateTime } from "../lib/format.js";
import { h } from "../ui/dom.js";

/** @param {import("../api/times.js").WriteTime | null} time */
export const renderWriteTime = (time) =>
  time &&
  h(
    "time",
    { class: "muted", datetime: new Date(time.timeMs).toISOString() },
    `${time.isExact ? "" : "Before "}${formatDateTime(time.timeMs)}`,
  );
