// Rendering of a latency histogram as SVG.

import { svg } from "../ui/dom.js";

const [WIDTH, HEIGHT, AXIS_HEIGHT] = [1100, 160, 22];

/** Draw one bar for each bucket, given as [upper bound in seconds, count]. */
export function drawHistogram(buckets, label) {
  const lastUsedIndex = buckets.findLastIndex(([, count]) => count > 0);
  const visible = buckets.slice(0, Math.max(lastUsedIndex + 1, 4));
  const maxCount = Math.max(1, ...visible.map(([, count]) => count));
  const barWidth = WIDTH / visible.length;
  const summary = visible.filter(([, count]) => count > 0).map(([bound, count]) => `${count} within ${formatSeconds(bound)}`);
  return svg("svg", {
    class: "chart", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": `${label}: ${summary.join(", ") || "none yet"}`,
  }, ...visible.flatMap(([bound, count], index) => {
    const height = (count / maxCount) * (HEIGHT - AXIS_HEIGHT - 16);
    const top = HEIGHT - AXIS_HEIGHT - height;
    const middle = (index + 0.5) * barWidth;
    return [
      svg("rect", { class: "bar", x: index * barWidth + 2, width: barWidth - 4, y: top, height }),
      svg("text", { x: middle, y: HEIGHT - 6, "text-anchor": "middle" },
        bound === Infinity ? "more" : `\u2264 ${formatSeconds(bound)}`),
      count > 0 && svg("text", { x: middle, y: top - 4, "text-anchor": "middle" }, String(count)),
    ];
  }));
}

/** Format a duration in seconds or milliseconds, or as a dash if it is null. */
export function formatSeconds(value) {
  if (value === null) return "\u2013";
  if (value === Infinity) return "more";
  if (value >= 1) return `${Number(value.toPrecision(3))} s`;
  return `${Number((value * 1000).toPrecision(3))} ms`;
}
