// A button that opens a list of actions. The list is a popover, so the browser closes it on Escape or a click outside.

import { el } from "./dom.js";
import { iconButton, labeledButton } from "./icons.js";

const MARGIN = 4; // pixels

/**
 * Create a menu. `getItems()` returns [[icon name, text, action], ...] each time it opens; falsy items are skipped.
 *
 * @param createOpener `iconButton`, or `labeledButton` for a visible label.
 */
export function menuButton(iconName, label, getItems, createOpener = iconButton) {
  const menu = el("div", { class: "menu", popover: "auto", role: "group", "aria-label": label });
  const opener = createOpener(iconName, label, event => {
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
    const { top, right, bottom } = opener.getBoundingClientRect();
    menu.style.left = `${Math.max(MARGIN, right - menu.offsetWidth)}px`;
    const fitsBelow = bottom + menu.offsetHeight + 2 * MARGIN <= innerHeight;
    menu.style.top = `${fitsBelow ? bottom + MARGIN : Math.max(MARGIN, top - menu.offsetHeight - MARGIN)}px`;
  });
  opener.popoverTargetElement = menu;
  return el("span", { class: "tools" }, opener, menu);
}
