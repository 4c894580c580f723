// The number of open alarms on the tab, which is visible from every view.

import { may } from "../api/session.js";
import { el, setText } from "../ui/dom.js";
import { formatNumber } from "../ui/format.js";
import { OPEN_COUNT_QUERY } from "./alarm_query.js";
import { RecoveringResults } from "../results/recovering_results.js";

/** Create a badge that is hidden while no alarm is open, and shows a question mark while that is unknown. */
export function createTabBadge() {
  const badge = el("span", { id: "alarm-count", hidden: true });
  const results = new RecoveringResults();
  const render = () => {
    const count = Number(results.rows()[0]?.count.value ?? 0);
    setText(badge, results.problem ? "?" : formatNumber(count));
    badge.className = results.problem ? "badge warning" : "badge error";
    badge.title = results.problem || "Open alarms";
    badge.hidden = !results.problem && count === 0;
  };
  for (const type of ["rows", "state"]) results.addEventListener(type, render);
  if (may("subscribe")) results.follow(OPEN_COUNT_QUERY);
  return badge;
}
