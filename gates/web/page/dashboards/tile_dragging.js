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

/** Add a handle to a tile's corner. `onResize` gets the { width, height } that the user drags it to. */
export function enableResizing(tile, onResize) {
  const handle = el("div", { class: "resize-handle", title: "Drag to resize" });
  tile.element.append(handle);
  let size = null;
  trackDrag(handle, {
    onMove: (dx, dy) => {
      const { gridTemplateColumns, gridAutoRows, gap } = getComputedStyle(tile.element.parentElement);
      const snap = (name, pixels, trackSize) => {
        const [min, max] = SIZE_LIMITS[name];
        return Math.min(
          max,
          Math.max(min, tile.definition[name] + Math.round(pixels / (parseFloat(trackSize) + parseFloat(gap)))),
        );
      };
      size = { width: snap("width", dx, gridTemplateColumns), height: snap("height", dy, gridAutoRows) };
      tile.setSize(size);
    },
    onEnd: isDropped => {
      if (!isDropped) tile.setSize(tile.definition);
      else if (size) onResize(size);
      size = null;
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
    const listen = (target, type, listener) => target.addEventListener(type, listener, { signal: drag.signal });
    const end = isDropped => {
      drag.abort();
      onEnd(isDropped);
    };
    listen(handle, "pointermove", event => onMove(event.clientX - start.clientX, event.clientY - start.clientY, event));
    listen(handle, "pointerup", () => end(true));
    for (const type of ["pointercancel", "lostpointercapture"]) listen(document, type, () => end(false));
    listen(document, "keydown", ({ key }) => key === "Escape" && end(false));
  });
}
