// The recent notifications of a subscription, as a list and as a bar chart. The chart has a bar for each second, with
// added rows above the axis and removed rows below it.

import { throttle } from "./batching.js";
import { el, svg } from "./dom.js";
import { formatTimeOfDay } from "./time_ticks.js";

const WINDOW_SECONDS = 120;
const [WIDTH, HEIGHT] = [720, 72];
const MAX_LISTED_NOTIFICATIONS = 50;

/** Bar chart and list of recent notifications. */
export class Timeline {
  constructor() {
    this.list = el("ol", { class: "log", tabindex: 0, "aria-label": "Notifications, newest first" });
    this.plot = el("div");
    const axisLabels = ["2 minutes ago", "1 minute ago", "now"].map(text => el("span", {}, text));
    this.element = el("div", {}, this.plot, el("div", { class: "axis-labels", "aria-hidden": "true" }, ...axisLabels), this.list);
    this.scheduleDraw = throttle(() => this.draw(), 250);
    this.clear();
  }

  clear() {
    this.countsBySecond = new Map(); // second -> [added, removed]
    this.notifications = [];
    this.drawnSecond = null;
    this.scheduleDraw();
  }

  /** Record a notification with its numbers of added and removed rows. */
  add(sequence, receivedAt, [added, removed]) {
    const second = Math.floor(receivedAt / 1000);
    const counts = this.countsBySecond.get(second) ?? [0, 0];
    this.countsBySecond.set(second, [counts[0] + added, counts[1] + removed]);
    for (const key of this.countsBySecond.keys()) if (key < second - WINDOW_SECONDS) this.countsBySecond.delete(key);
    this.notifications.unshift({ sequence, receivedAt, added, removed });
    this.notifications.length = Math.min(this.notifications.length, MAX_LISTED_NOTIFICATIONS);
    this.scheduleDraw();
  }

  /** Move the bars to the left if a new second has started. */
  advance() {
    const isStale = this.drawnSecond !== null && this.drawnSecond !== Math.floor(Date.now() / 1000);
    if (isStale && this.countsBySecond.size) this.drawBars();
  }

  draw() {
    this.drawBars();
    this.list.replaceChildren(...this.notifications.map(({ sequence, receivedAt, added, removed }) => el("li", {},
      `${sequence ? `#${sequence}` : "resubscribed"} ${formatTimeOfDay(receivedAt)} `, el("b", {}, `+${added} \u2212${removed}`))));
  }

  drawBars() {
    const currentSecond = this.drawnSecond = Math.floor(Date.now() / 1000);
    const visible = [...this.countsBySecond].filter(([second]) => second > currentSecond - WINDOW_SECONDS);
    const maxCount = Math.max(1, ...visible.flatMap(([, counts]) => counts));
    const barWidth = WIDTH / WINDOW_SECONDS;
    const bars = visible.flatMap(([second, counts]) => counts.map((count, side) => {
      const height = (count / maxCount) * (HEIGHT / 2 - 2);
      return svg("rect", {
        class: side ? "removed" : "added", x: (second - currentSecond + WINDOW_SECONDS - 1) * barWidth, width: barWidth - 1,
        y: side ? HEIGHT / 2 : HEIGHT / 2 - height, height,
      });
    }));
    const totals = visible.reduce(([added, removed], [, counts]) => [added + counts[0], removed + counts[1]], [0, 0]);
    this.plot.replaceChildren(svg("svg", {
      class: "timeline", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img",
      "aria-label": `The last ${WINDOW_SECONDS} seconds: ${totals[0]} rows added, ${totals[1]} removed`,
    }, svg("line", { class: "rule", x1: 0, x2: WIDTH, y1: HEIGHT / 2, y2: HEIGHT / 2 }), ...bars));
  }
}
