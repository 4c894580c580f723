// A button that opens a list of actions. The list is a popover, so the browser closes it on Escape or a click outside.

import { el } from "./dom.js";
import { iconButton, labeledButton } from "./icons.js";

const MARGIN = 4; // pixels

/** Create a menu. `getItems()` returns [[icon name, text, action], ...] each time it opens; falsy items are skipped. */
export function menuButton(iconName, label, getItems) {
  const menu = el("div", { class: "menu", popover: "auto", role: "group", "aria-label": label });
  const opener = iconButton(iconName, label, event => {
    if (menu.matches(":popover-open")) return;
    event.preventDefault(); // the menu must be open before it can be measured
    menu.replaceChildren(
      ...getItems()
        .filter(Boolean)
        .map(([itemIcon, text, action]) =>
          labeledButton(itemIcon, text, () => {
            menu.hidePopover();
            action();
          }),
        ),
    );
    menu.showPopover();
    const { right, bottom } = opener.getBoundingClientRect();
    menu.style.left = `${Math.max(MARGIN, right - menu.offsetWidth)}px`;
    menu.style.top = `${Math.min(bottom + MARGIN, innerHeight - menu.offsetHeight - MARGIN)}px`;
  });
  opener.popoverTargetElement = menu;
  return el("span", { class: "tools" }, opener, menu);
}
