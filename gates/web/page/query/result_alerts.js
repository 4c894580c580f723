// "Notify me": a count of unseen changes to live results, and a desktop notification about them.

import { session } from "../api/session.js";
import { requestLabel } from "../rdf/labels.js";
import { isMeasurement } from "../rdf/terms.js";
import { describeRow } from "../results/change_log.js";
import { changedVariables } from "../results/row_pairing.js";
import { throttle } from "../ui/batching.js";
import { showToast } from "../ui/toast.js";
import { queryTitle } from "./query_title.js";

const MAX_LINES = 3;
const MIN_INTERVAL_MS = 5000; // changes in between are combined into one desktop notification
const LABEL_WAIT_MS = 500;

const notificationsByTag = new Map();
session.addEventListener("logout", () => notificationsByTag.forEach(notification => notification.close()));

/** Whether this browser may show desktop notifications: "granted", "denied", "default" or "unavailable". */
export const desktopPermission = () =>
  isSecureContext && window.Notification ? Notification.permission : "unavailable";

/** Watcher that tells the user about changes to a QueryResults. */
export class ResultAlerts {
  /**
   * @param settings A desktop notification replaces the previous one with the same `tag`, and calls `onReveal()` when
   *   it is clicked. `isInView()` returns whether the user sees the results. `onChange()` is called when `trigger` or
   *   `unseenCount` changes.
   */
  constructor(results, { tag, isInView, onChange, onReveal }) {
    Object.assign(this, { results, tag, isInView, onChange, onReveal });
    this.trigger = "off"; // or "new-rows", or "any-change"
    this.unseenCount = 0;
    this.pendingLines = []; // functions, because the labels in a line may not have arrived yet
    this.pendingCount = 0;
    this.scheduleNotification = throttle(
      () => setTimeout(() => this.showNotification(), LABEL_WAIT_MS),
      MIN_INTERVAL_MS,
    );
    results.addEventListener("change", ({ detail }) => this.isEnabled && this.handleChange(detail));
    results.addEventListener("state", () => this.isEnabled && this.handleState());
  }

  get isEnabled() {
    return this.trigger !== "off";
  }

  setTrigger(trigger) {
    this.trigger = trigger;
    this.onChange();
  }

  markSeen() {
    if (this.unseenCount === 0) return;
    this.unseenCount = 0;
    this.onChange();
  }

  /** Tell the user if the subscription has ended, because silence would suggest that all is well. */
  handleState() {
    const { state, error } = this.results;
    if (state === "stopped" || state === "done") this.setTrigger("off");
    else if (state === "failed" && !this.isInView()) this.report(1, [() => `No longer live: ${error}`]);
    else this.onChange(); // the query may be another one now
  }

  handleChange({ added, changed, removed }) {
    const { variables } = this.results;
    const wantsAll = this.trigger === "any-change";
    // A row that only has a new reading is not a new row. One that names another resource, or turns true, is.
    const isNew = ([before, row]) =>
      changedVariables(variables, before, row).some(name => !isMeasurement(row[name]) || row[name].value === "true");
    const events = [
      ...added.map(row => ({ row })),
      ...changed.filter(pair => wantsAll || isNew(pair)).map(([before, row]) => ({ row, before })),
      ...(wantsAll ? removed.map(row => ({ row, prefix: "Removed: " })) : []),
    ];
    if (events.length === 0) return;
    this.report(
      events.length,
      events.slice(0, MAX_LINES).map(({ row, before, prefix = "" }) => {
        for (const term of Object.values(row)) if (term.type === "uri") requestLabel(term.value, () => {});
        return () => prefix + describeRow(variables, row, before);
      }),
    );
  }

  report(count, lines) {
    this.pendingCount += count;
    this.pendingLines = [...lines, ...this.pendingLines].slice(0, MAX_LINES);
    this.scheduleNotification();
    if (this.isInView()) return;
    this.unseenCount += count;
    this.onChange();
  }

  showNotification() {
    const lines = this.pendingLines.map(buildLine => buildLine());
    if (this.pendingCount > lines.length) lines.push(`and ${this.pendingCount - lines.length} more`);
    [this.pendingLines, this.pendingCount] = [[], 0];
    if (lines.length === 0 || !this.isEnabled) return;
    const title = queryTitle(this.results.sparql ?? "");
    if (!this.isInView()) showToast(`${title}: ${lines.join("; ")}`, ["Show", this.onReveal]);
    if (desktopPermission() !== "granted") return;
    try {
      const notification = new Notification(title, { body: lines.join("\n"), tag: this.tag, renotify: true });
      notificationsByTag.set(this.tag, notification);
      notification.onclick = () => {
        window.focus();
        this.onReveal();
      };
    } catch {
      /* phones allow notifications only from a service worker; the badge still counts */
    }
  }
}
