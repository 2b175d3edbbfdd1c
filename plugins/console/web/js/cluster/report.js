// SPDX-License-Identifier: Apache-2.0
// Connects a view to the cluster report, which the monitor renews every two seconds.
import { monitor } from "../api/monitor.js";
import { updateChildren } from "../ui/dom.js";
import { renderError, renderLoading } from "../ui/states.js";

/** @import { ClusterReport } from "../api/messages.js" */
/** @import { Child } from "../ui/dom.js" */

/**
 * @param {HTMLElement} container
 * @param {AbortSignal} signal
 * @param {(report: ClusterReport) => Child} render
 * @param {HTMLElement[]} dependents Other elements that `render` fills. They are hidden while there is no report.
 */
export function followReport(container, signal, render, ...dependents) {
  const update = () => {
    const { report } = monitor;
    const error = monitor.reportError ?? monitor.connectionError;
    for (const element of dependents) element.hidden = !report;
    updateChildren(container, report ? render(report) : error ? renderError(error) : renderLoading());
  };
  monitor.addEventListener("report", update, { signal });
  update();
}
