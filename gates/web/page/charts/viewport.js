// An SVG area that the user can pan and zoom, for graphs. Its owner draws in pixels, so text keeps its size.

import { el, svg } from "../ui/dom.js";
import { iconButton } from "../ui/icons.js";
import { findExtent } from "./values.js";

const MARGINS = [70, 44]; // room for labels, in pixels
const MIN_DRAG_PIXELS = 4;
const KEY_STEPS = { ArrowLeft: [80, 0], ArrowRight: [-80, 0], ArrowUp: [0, 80], ArrowDown: [0, -80] };
const KEY_ZOOM_FACTORS = { "+": 2, "-": 0.5 };

export function createZoomTools(zoomBy, reset) {
  return el(
    "div",
    { class: "drawing-tools" },
    iconButton("ZoomIn", "Zoom in", () => zoomBy(2)),
    iconButton("ZoomOut", "Zoom out", () => zoomBy(0.5)),
    iconButton("Maximize", "Reset zoom", reset),
  );
}

/** Mapping of positions to pixels. A camera is { center, scale }, each with an x and a y part. */
export class Viewport {
  /**
   * @param scaleRange The least and the most pixels per vertical unit to which the user can zoom.
   * @param onChange Called when the owner must draw again.
   */
  constructor(scaleRange, onChange) {
    Object.assign(this, { scaleRange, onChange });
    this.userCamera = null; // null while the view fits all positions
    this.svg = svg("svg", {
      role: "group",
      tabindex: 0,
      on: {
        pointerdown: event => this.startDrag(event),
        keydown: event => this.onKeyDown(event),
        wheel: event => this.onWheel(event),
        dblclick: event => this.zoom(2, this.pointerPixel(event)),
        dragstart: event => event.preventDefault(),
      },
    });
    this.tools = createZoomTools(
      factor => this.zoom(factor),
      () => this.setCamera(null),
    );
    this.element = el("div", { class: "viewport" }, this.tools, this.svg);
    this.resizeObserver = new ResizeObserver(onChange);
    this.resizeObserver.observe(this.element);
  }

  /** Fit all positions unless the user has moved the view. `constrainScale(scale)` reduces the largest scale that fits. */
  fit(positions, constrainScale) {
    this.size = [this.element.clientWidth || 1, this.element.clientHeight || 1];
    const extents = [0, 1].map(axis =>
      positions.length ? findExtent(positions.map(position => position[axis])) : [-90, 90],
    );
    const center = extents.map(([min, max]) => (min + max) / 2);
    const scale = extents.map(
      ([min, max], axis) =>
        Math.max(this.size[axis] - 2 * MARGINS[axis], this.size[axis] * [0.8, 0.6][axis]) / (max - min),
    );
    this.camera = this.userCamera ?? { center, scale: constrainScale(scale) };
  }

  toPixel(position) {
    return position.map(
      (value, axis) => this.size[axis] / 2 + (value - this.camera.center[axis]) * this.camera.scale[axis],
    );
  }

  contains(pixel) {
    return pixel.every((value, axis) => value >= 0 && value <= this.size[axis]);
  }

  setCamera(camera) {
    this.userCamera = camera;
    this.element.classList.toggle("zoomed", camera !== null);
    this.onChange();
  }

  /** Zoom by a factor, keeping the position under `pixel` fixed. */
  zoom(factor, pixel = this.size.map(length => length / 2)) {
    const { center, scale } = this.camera;
    if (factor < 1 ? scale[1] <= this.scaleRange[0] : scale[1] >= this.scaleRange[1]) return;
    this.setCamera({
      center: center.map(
        (value, axis) => value + ((pixel[axis] - this.size[axis] / 2) / scale[axis]) * (1 - 1 / factor),
      ),
      scale: scale.map(value => value * factor),
    });
  }

  pan({ center, scale }, offset) {
    this.setCamera({ center: center.map((value, axis) => value - offset[axis] / scale[axis]), scale });
  }

  pointerPixel({ clientX, clientY }) {
    const { left, top } = this.element.getBoundingClientRect();
    return [clientX - left, clientY - top];
  }

  onKeyDown(event) {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    if (event.key in KEY_STEPS) this.pan(this.camera, KEY_STEPS[event.key]);
    else if (event.key in KEY_ZOOM_FACTORS) this.zoom(KEY_ZOOM_FACTORS[event.key]);
    else return;
    event.preventDefault();
  }

  /** Zoom on Ctrl and the wheel, which is also how browsers report a touchpad pinch. The wheel alone scrolls the page. */
  onWheel(event) {
    if (!event.ctrlKey) return;
    event.preventDefault();
    this.zoom(2 ** Math.max(-1, Math.min(1, -event.deltaY / 100)), this.pointerPixel(event));
  }

  /** Pan while the user drags. A finger scrolls the page instead until the user has zoomed. */
  startDrag(event) {
    if (event.button !== 0 || !event.isPrimary || (event.pointerType === "touch" && !this.userCamera)) return;
    const { camera } = this;
    const onMove = ({ clientX, clientY, pointerId }) => {
      const offset = [clientX - event.clientX, clientY - event.clientY];
      if (pointerId !== event.pointerId || Math.hypot(...offset) < MIN_DRAG_PIXELS) return;
      this.svg.setPointerCapture(pointerId); // a drag that starts on a link must not end as a click on it
      this.pan(camera, offset);
    };
    const drag = new AbortController();
    addEventListener("pointermove", onMove, { signal: drag.signal });
    for (const type of ["pointerup", "pointercancel"])
      addEventListener(type, () => drag.abort(), { signal: drag.signal });
  }

  destroy() {
    this.resizeObserver.disconnect();
  }
}
