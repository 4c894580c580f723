// The last reload of the broker's settings, as /health reports it.

import { el, setText, toolRow } from "../ui/dom.js";
import { renderMessage } from "./figures.js";

const TITLES_BY_KEY = {
  added: "Added",
  changed: "Changed",
  removed: "Removed",
  resumed: "Resumed",
  needs_restart: "Needs a restart",
  errors: "Error",
  warnings: "Warning",
};
const KEYS_AFTER_REFUSAL = ["errors", "needs_restart"];

/** Create a section that is hidden until the broker has reloaded. Return { element, show(health) }. */
export function createReloadSummary() {
  let shownJson = "";
  const result = el("span", { class: "muted" });
  const details = el("ul");
  const element = el(
    "section",
    { id: "reload-summary", class: "titled", hidden: true },
    toolRow(el("h3", {}, "Last reload"), result),
    details,
  );
  const show = ({ last_reload: reload }) => {
    element.hidden = !reload;
    const json = JSON.stringify(reload);
    if (!reload || json === shownJson) return; // so that selected text stays selected
    shownJson = json;
    const isRefused = reload.result === "refused";
    const time = new Date(reload.time).toLocaleString();
    setText(result, isRefused ? `Refused on ${time}; the previous settings are in force` : `Applied on ${time}`);
    const keys = isRefused ? KEYS_AFTER_REFUSAL : Object.keys(TITLES_BY_KEY);
    const items = keys.flatMap(key =>
      reload[key].map(text => el("li", {}, `${TITLES_BY_KEY[key]}: `, renderMessage(text))),
    );
    details.replaceChildren(...(items.length ? items : [el("li", {}, "No section differed.")]));
  };
  return { element, show };
}
