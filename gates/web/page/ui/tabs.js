// The page's main tabs, following the WAI-ARIA Authoring Practices: the arrow keys, Home and End move the focus and
// select the focused tab. The selected tab and its state are the route in the URL.
//
// A tab that the site does not use, or that does not fit on a phone, is in the menu "More" while it is not selected.

import { el } from "./dom.js";
import { icon, labeledButton } from "./icons.js";
import { menuButton } from "./menu.js";
import { currentRoute, recordRoute } from "./router.js";
import { hideToast } from "./toast.js";

const PHONE = matchMedia("(max-width: 48rem)"); // as in shell.css
const MAX_PHONE_BUTTONS = 5; // including that of the menu

/** Tab list that shows one view at a time. */
export class Tabs {
  /**
   * @param tabList The element for the tab buttons.
   * @param panelContainer The element for the views.
   * @param views Each is { id, title, icon, element } with an optional `badge` element for its tab, and optional
   *   methods: `onShow()`, `onHide()`, `getRoute()`, which returns the view's { parameters, state } for the URL, and
   *   `onNavigate(parameters, state)`, which restores them and follows each `onShow()`.
   * @param isUsed Returns whether the tab with an ID belongs in the bar. It must not wait for a request, because the
   *   bar would then jump.
   */
  constructor(tabList, panelContainer, views, isUsed) {
    this.isUsed = isUsed;
    this.tabList = tabList;
    this.panelContainer = panelContainer;
    this.tabsById = new Map();
    for (const view of views) this.addView(view);
    this.menu = menuButton("Ellipsis", "More", () => this.listMenuItems(), labeledButton);
    tabList.after(this.menu);
    tabList.addEventListener("keydown", event => {
      const id = tabForKey(this.barIds, this.currentId, event);
      if (id !== undefined) this.selectAndFocus(id);
    });
    PHONE.addEventListener("change", () => this.arrange());
    addEventListener("popstate", () => this.showCurrentRoute());
    this.showCurrentRoute();
  }

  addView(view) {
    const tab = el(
      "button",
      {
        type: "button",
        role: "tab",
        id: `tab-${view.id}`,
        "aria-controls": `panel-${view.id}`,
        tabindex: -1,
        "aria-selected": "false",
        on: { click: () => this.select(view.id) },
      },
      icon(view.icon),
      view.title,
      view.badge,
    );
    const panel = el(
      "section",
      {
        role: "tabpanel",
        id: `panel-${view.id}`,
        "aria-labelledby": `tab-${view.id}`,
        hidden: true,
      },
      view.element,
    );
    this.tabList.append(tab);
    this.panelContainer.append(panel);
    this.tabsById.set(view.id, { tab, panel, view });
  }

  /** Divide the available tabs between the bar and the menu. */
  arrange() {
    const availableIds = [...this.tabsById.keys()].filter(id => this.isAvailable(id));
    let ids = availableIds.filter(id => this.isUsed(id));
    const fitsWithoutMenu = ids.length === availableIds.length && ids.length <= MAX_PHONE_BUTTONS;
    const maxTabs = PHONE.matches && !fitsWithoutMenu ? MAX_PHONE_BUTTONS - 1 : Infinity;
    ids = ids.slice(0, maxTabs);
    if (!ids.includes(this.currentId)) ids = [...ids.slice(0, maxTabs - 1), this.currentId];
    this.barIds = availableIds.filter(id => ids.includes(id));
    this.menuIds = availableIds.filter(id => !ids.includes(id));
    for (const [id, { tab }] of this.tabsById) tab.classList.toggle("in-menu", this.menuIds.includes(id));
    this.menu.hidden = this.menuIds.length === 0;
  }

  listMenuItems() {
    return this.menuIds.map(id => {
      const { view } = this.tabsById.get(id);
      return [view.icon, view.title, () => this.selectAndFocus(id)];
    });
  }

  selectAndFocus(id) {
    this.select(id);
    this.tabsById.get(id).tab.focus();
  }

  /** Show the tab that the URL names, or the first tab if that one is not available. */
  showCurrentRoute() {
    const { id: requestedId, parameters, state } = currentRoute();
    const isAvailable = this.isAvailable(requestedId);
    const id = isAvailable ? requestedId : this.firstId();
    this.show(id);
    if (!isAvailable) recordRoute(id, this.routeOf(id), true);
    if (this.tabsById.has(requestedId) && !isAvailable) this.deferredId = requestedId;
    this.tabsById
      .get(id)
      .view.onNavigate?.(isAvailable ? parameters : new URLSearchParams(), isAvailable ? state : null);
  }

  firstId() {
    return this.tabsById.keys().next().value;
  }

  routeOf(id) {
    return this.tabsById.get(id).view.getRoute?.();
  }

  isAvailable(id) {
    return this.tabsById.has(id) && !this.tabsById.get(id).tab.hidden;
  }

  /** Show a tab, and add an entry to the browser's history. */
  select(id) {
    if (id === this.currentId) return;
    recordRoute(id, this.routeOf(id));
    this.showCurrentRoute();
  }

  show(id) {
    if (id === this.currentId) return;
    const previous = this.tabsById.get(this.currentId);
    this.currentId = id;
    this.deferredId = null; // a requested tab that is shown as soon as it becomes available
    if (previous) {
      hideToast();
      setSelected(previous, false);
      previous.view.onHide?.();
    }
    const next = this.tabsById.get(id);
    setSelected(next, true);
    this.arrange();
    next.view.onShow?.();
  }

  /** Show or hide a tab's button. If the current tab is hidden, switch to the first one. */
  setAvailable(id, isAvailable) {
    const { tab } = this.tabsById.get(id);
    if (tab.hidden === !isAvailable) return;
    tab.hidden = !isAvailable;
    if (!isAvailable && this.currentId === id) {
      this.select(this.firstId());
      this.deferredId = id;
    } else if (isAvailable && this.deferredId === id) {
      this.select(id);
    }
    this.arrange();
  }
}

/** Return the ID of the tab that a key event moves to, or undefined if the key does not navigate. */
export function tabForKey(ids, currentId, event) {
  const index = ids.indexOf(currentId);
  const [next, previous] = [(index + 1) % ids.length, (index - 1 + ids.length) % ids.length];
  const targetIndex = {
    ArrowRight: next,
    ArrowDown: next,
    ArrowLeft: previous,
    ArrowUp: previous,
    Home: 0,
    End: ids.length - 1,
  }[event.key];
  if (targetIndex !== undefined) event.preventDefault();
  return ids[targetIndex];
}

function setSelected({ tab, panel }, isSelected) {
  tab.setAttribute("aria-selected", String(isSelected));
  tab.tabIndex = isSelected ? 0 : -1;
  panel.hidden = !isSelected;
}
