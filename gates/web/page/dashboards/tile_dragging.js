// Moving and resizing tiles with the mouse. A tile's menu offers the same for the keyboard and for touch.

import { el } from "../ui/dom.js";
import { SIZE_LIMITS } from "./dashboard_format.js";

/** Let the user drag a tile by its header. `onDrop` gets the element of the tile whose place it should take. */
export function enableMoving(tile, onDrop) {
  let target = null;
  const setTarget = element => {
    target?.classList.remove("drop-target");
    target = element;
    target?.classList.add("drop-target");
  };
  trackDrag(tile.header.querySelector("h3"), {
    onMove: (dx, dy, { clientX, clientY }) => {
      tile.element.classList.add("dragged");
      tile.element.style.translate = `${dx}px ${dy}px`;
      setTarget(
        document
          .elementsFromPoint(clientX, clientY)
          .find(element => element.matches(".tile") && element !== tile.element),
      );
    },
    onEnd: isDropped => {
      tile.element.classList.remove("dragged");
      tile.element.style.translate = "";
      if (isDropped && target) onDrop(target);
      setTarget(null);
    },
  });
}

/** Add a handle to a tile's corner. `onResize` gets the tile's definition as the drag found it, and as it left it. */
export function enableResizing(tile, grid, onResize) {
  const handle = el("div", { class: "resize-handle", title: "Drag to resize" });
  tile.element.append(handle);
  let startSize; // another editor can change the tile's definition during the drag
  let resized = {};
  trackDrag(handle, {
    onMove: (dx, dy) => {
      startSize ??= tile.definition;
      const { gridTemplateColumns, gridAutoRows, gap } = getComputedStyle(grid);
      const snap = (name, pixels, trackSize) => {
        const [min, max] = SIZE_LIMITS[name];
        const steps = Math.round(pixels / (parseFloat(trackSize) + parseFloat(gap)));
        const length = Math.min(max, Math.max(min, startSize[name] + steps));
        return length !== startSize[name] && { [name]: length };
      };
      resized = { ...snap("width", dx, gridTemplateColumns), ...snap("height", dy, gridAutoRows) };
      tile.setSize({ ...tile.definition, ...resized });
    },
    onEnd: isDropped => {
      if (isDropped && Object.keys(resized).length > 0) onResize(startSize, { ...startSize, ...resized });
      else tile.setSize(tile.definition);
      startSize = null;
      resized = {};
    },
  });
}

/** Follow drags of a handle. `onEnd` gets false if the browser has canceled the drag, or the user has pressed Escape. */
function trackDrag(handle, { onMove, onEnd }) {
  handle.addEventListener("pointerdown", start => {
    if (start.pointerType === "touch" || start.button !== 0) return;
    start.preventDefault();
    handle.setPointerCapture(start.pointerId);
    const drag = new AbortController();
    // The handle gets no more events once another editor has moved or changed its tile.
    const listen = (type, listener) => document.addEventListener(type, listener, { signal: drag.signal });
    const end = isDropped => {
      drag.abort();
      onEnd(isDropped);
    };
    listen("pointermove", event => onMove(event.clientX - start.clientX, event.clientY - start.clientY, event));
    listen("pointerup", () => end(true));
    listen("pointercancel", () => end(false));
    listen("keydown", ({ key }) => key === "Escape" && end(false));
  });
}
