// Elements that report the state of query results.

import { FULL_EVALUATION_PREFIX, explainQuery } from "../api/broker.js";
import { isAnonymous } from "../api/session.js";
import { showDialog } from "../ui/dialog.js";
import { button, el, setText } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { REPEAT_INTERVAL_S } from "./repeated_query.js";

// state: [text, style]
const BADGES = {
  running: ["Running…", ""],
  live: ["Live", "success"],
  repeated: [`Every ${REPEAT_INTERVAL_S} s`, ""],
  behind: ["Behind", "warning"],
  interrupted: ["Reconnecting", "warning"],
  stopped: ["Stopped", ""],
  failed: ["Error", "error"],
};

/** Create a badge that shows the state of a QueryResults, or how long its query took. */
export function createStateBadge(results) {
  const badge = el("output", { "aria-live": "polite", hidden: true });
  results.addEventListener("state", () => {
    let { state } = results;
    if (state === "live" && results.isBehind) state = "behind";
    if (state === "live" && results.isRepeated) state = "repeated";
    const [text, style] = BADGES[state] ?? [`${formatNumber(Math.round(results.durationMs))} ms`, ""];
    badge.hidden = false;
    badge.className = `query-status badge ${style}`;
    setText(badge, text);
  });
  return badge;
}

/** Create a line that shows the error or warning of a QueryResults or a HistoryResults, and is hidden otherwise. */
export function createProblemNotice(results) {
  const notice = el("p", { role: "alert", hidden: true });
  results.addEventListener("state", () => {
    notice.hidden = !results.problem;
    notice.className = `query-problem notice ${results.error ? "error" : "warning"}`;
    setText(
      notice,
      results.problem + (results.error && results.bag?.size ? "\nThe previous results are still shown." : ""),
    );
  });
  return notice;
}

/** Create a button that says how the broker keeps live results up to date, and opens the details. */
export function createEvaluationBadge(results) {
  let details = [];
  const badge = button("", () => showDialog("How this query is kept up to date", ...details), {
    class: "quiet evaluation",
    hidden: true,
  });
  results.addEventListener("state", () => {
    badge.hidden ||= !results.isLive;
  });
  results.addEventListener("reset", async () => {
    const { sparql, isLive } = results;
    badge.hidden = true;
    if (!isLive || results.isRepeated || isAnonymous()) return;
    const explanation = await explainQuery(sparql).catch(() => null); // the subscription reports errors itself
    if (!explanation || results.sparql !== sparql || !results.isLive) return;
    const isIncremental = !explanation.followed.startsWith(FULL_EVALUATION_PREFIX);
    const warnings = explanation.warnings
      .filter(({ message }) => !results.brokerWarning.includes(message)) // the notice shows those
      .map(({ message }) => el("p", {}, message));
    const incrementalLabel = warnings.length ? "Incremental, with a warning" : "Incremental";
    badge.textContent = isIncremental ? incrementalLabel : "Re-evaluated";
    badge.hidden = false;
    details = [
      el(
        "p",
        {},
        isIncremental
          ? "After an update, the broker computes only the rows that the update can affect."
          : "After each update that can affect it, the broker runs the whole query again. That is slow on a large dataset.",
      ),
      el("pre", { tabindex: 0 }, explanation.followed.replace(FULL_EVALUATION_PREFIX, "Reason: ")),
      ...(warnings.length ? [el("h3", {}, "Warnings"), ...warnings] : []),
      el("h3", {}, "Triples that can affect it"),
      el("pre", { tabindex: 0 }, explanation.touched_by.join("\n") || "None"),
    ];
  });
  return badge;
}
