// Placement of labels in a graph or a map. A label that would cover a marker or an earlier label is left out.

import { svg } from "../ui/dom.js";
import { measureText, shortenText } from "./text.js";

const LINE_HEIGHT = 15;
export const MAX_LABEL_LENGTH = 30;
const CLEARANCE = 7; // above and below other markers, so that it is clear to which marker a label belongs
const SIDES = [
  [0, 1],
  [0, -1],
  [1, 0],
  [-1, 0],
]; // below, above, right and left

const listSides = ([x, y, boxWidth, boxHeight], [width, height]) =>
  SIDES.map(([dx, dy]) => [x + dx * (1 + (boxWidth + width) / 2), y + dy * (1 + (boxHeight + height) / 2)]);

/** Record of the occupied boxes in one drawing. A box is [center x, center y, width, height]. */
export class LabelPlacer {
  constructor(viewport) {
    const { offsetLeft, offsetTop, offsetWidth, offsetHeight } = viewport.tools;
    this.viewport = viewport;
    this.boxes = [[offsetLeft + offsetWidth / 2, offsetTop + offsetHeight / 2, offsetWidth, offsetHeight]];
  }

  reserveCircle(pixel, radius) {
    this.boxes.push([...pixel, 2 * radius, 2 * (radius + CLEARANCE)]);
  }

  /** Return a <text> with these lines on a free side of a circle, or null. */
  placeBeside(lines, [x, y], radius) {
    const obstacles = this.boxes.filter(box => box[0] !== x || box[1] !== y);
    return this.place(lines, (...size) => listSides([x, y, 2 * radius, 2 * radius], size), obstacles);
  }

  reserveBox([x, y, width, height]) {
    this.boxes.push([x, y, width, height + 2 * CLEARANCE]);
  }

  /** Reserve room for a line of text on a free side of a box. Return the center of that room, or undefined. */
  reserveBeside(text, box, prefersRight) {
    const size = [measureText(text) + 6, LINE_HEIGHT];
    const obstacles = this.boxes.filter(([x, y]) => x !== box[0] || y !== box[1]);
    const [below, above, right, left] = listSides(box, size);
    const sides = prefersRight ? [right, left, below, above] : [below, above, right, left];
    const center = sides.find(([x, y]) => this.isFree(x, y, ...size, obstacles));
    if (center) this.boxes.push([...center, ...size]);
    return center;
  }

  /** Return a <text> with these lines at the first free center from `listCenters(width, height)`, or null. */
  place(lines, listCenters, obstacles = this.boxes) {
    const texts = lines.filter(Boolean).map(line => shortenText(line, MAX_LABEL_LENGTH));
    if (!texts.length) return null;
    const [width, height] = [Math.max(...texts.map(measureText)) + 6, texts.length * LINE_HEIGHT + 2];
    const center = listCenters(width, height).find(([x, y]) => this.isFree(x, y, width, height, obstacles));
    if (!center) return null;
    this.boxes.push([...center, width, height]);
    return svg(
      "text",
      { class: "label" },
      ...texts.map((text, index) =>
        svg("tspan", { x: center[0], y: center[1] + (index - (texts.length - 1) / 2) * LINE_HEIGHT + 4 }, text),
      ),
    );
  }

  isFree(x, y, width, height, obstacles) {
    return (
      this.viewport.contains([x - width / 2, y - height / 2]) &&
      this.viewport.contains([x + width / 2, y + height / 2]) &&
      obstacles.every(box => 2 * Math.abs(box[0] - x) >= box[2] + width || 2 * Math.abs(box[1] - y) >= box[3] + height)
    );
  }
}
