// Export of an SVG element as a standalone file.

import { svg } from "../ui/dom.js";

const INLINED_PROPERTIES = [
  "fill", "stroke", "stroke-width", "stroke-dasharray", "stroke-linecap", "font-family", "font-size", "text-anchor", "opacity",
];

/** Serialize an SVG element with its computed styles as attributes, because the file cannot use the page's CSS. */
export function exportSvg(element) {
  const copy = element.cloneNode(true);
  const originals = [element, ...element.querySelectorAll("*")];
  [copy, ...copy.querySelectorAll("*")].forEach((node, index) => {
    const style = getComputedStyle(originals[index]);
    for (const name of INLINED_PROPERTIES) node.setAttribute(name, style.getPropertyValue(name));
    node.removeAttribute("class");
  });
  copy.prepend(svg("rect", { width: "100%", height: "100%", fill: getComputedStyle(document.body).backgroundColor }));
  return new XMLSerializer().serializeToString(copy);
}
