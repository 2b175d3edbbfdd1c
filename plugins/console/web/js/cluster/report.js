// SPDX-License-Identifier: Apache-2.0
// Connects a view to the cluster report, which the monitor renews every two seconds.
import { Code, hasCode } from "../api/http.js";
import { monitor } from "../api/monitor.js";
import { updateChildren } from "../ui/dom.js";
import { renderError, renderLoading } from "../ui/states.js";

/** @import { ClusterReport } from "../api/messages.js" */
/** @import { Child } from "../ui/dom.js" */

/**
 * @param {HTMLElement} container
 * @param {AbortSignal} signal
 * @param {(report: ClusterReport) => Child} render
 */
export function followReport(container, signal, render) {
  const update = () => {
    const { report, reportError } = monitor;
    // The banner of the shell already explains a lost connection, so the last report stays visible.
    const isFailing =
      reportError && (!report || !hasCode(reportError, Code.UNAVAILABLE, Code.UNAUTHENTICATED));
    updateChildren(
      container,
      isFailing ? renderError(reportError) : report ? render(report) : renderLoading(),
    );
  };
  monitor.addEventListener("report", update, { signal });
  update();
}
