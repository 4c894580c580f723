// Saving a chart as a picture.

import { el } from "../ui/dom.js";
import { downloadFile } from "../ui/download.js";
import { resolveColor } from "./colors.js";
import { LABEL_FONT, measureText } from "./text.js";

const MARGIN = 12;
const LINE_HEIGHT = 20;

/** Save a plot's canvas on the page's background, above a legend of [{ name, color }, ...]. */
export function downloadChartAsPng(plotCanvas, series) {
  const { clientWidth: width, clientHeight: height } = plotCanvas;
  const columnWidth = Math.max(...series.map(({ name }) => measureText(name))) + 32;
  const columnCount = Math.max(1, Math.floor(width / columnWidth));
  const totalHeight = height + Math.ceil(series.length / columnCount) * LINE_HEIGHT + 2 * MARGIN;
  const canvas = el("canvas", {
    width: Math.ceil((width + 2 * MARGIN) * devicePixelRatio),
    height: Math.ceil(totalHeight * devicePixelRatio),
  });
  const context = Object.assign(canvas.getContext("2d"), { font: LABEL_FONT, fillStyle: resolveColor("var(--page)") });
  context.fillRect(0, 0, canvas.width, canvas.height);
  context.scale(devicePixelRatio, devicePixelRatio);
  context.translate(MARGIN, MARGIN);
  context.drawImage(plotCanvas, 0, 0, width, height);
  series.forEach(({ name, color }, index) => {
    const [x, y] = [(index % columnCount) * columnWidth, height + (Math.floor(index / columnCount) + 1) * LINE_HEIGHT];
    context.fillStyle = resolveColor(color);
    context.fillRect(x, y - 10, 10, 10);
    context.fillStyle = resolveColor("var(--text)");
    context.fillText(name, x + 15, y);
  });
  canvas.toBlob(blob => downloadFile("chart.png", "image/png", blob));
}
