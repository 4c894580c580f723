// Updates of a drawing in place. Live data would otherwise take away the focus, the tooltip or a half-finished click.

/** Make the children of `parent` equal to `nodes`, reusing the existing ones. Event listeners are not transferred. */
export function patchChildren(parent, nodes) {
  const oldNodes = [...parent.childNodes];
  nodes.forEach((node, index) => (oldNodes[index] ? patchNode(oldNodes[index], node) : parent.append(node)));
  for (const node of oldNodes.slice(nodes.length)) node.remove();
}

function patchNode(oldNode, node) {
  if (oldNode.isEqualNode(node)) return;
  if (oldNode.nodeName !== node.nodeName || node.nodeType === Node.TEXT_NODE) {
    oldNode.replaceWith(node);
    return;
  }
  for (const name of oldNode.getAttributeNames()) {
    if (!node.hasAttribute(name)) oldNode.removeAttribute(name);
  }
  for (const { name, value } of node.attributes) {
    if (name === "style")
      oldNode.style.cssText = value; // the Content-Security-Policy forbids setting the attribute
    else if (oldNode.getAttribute(name) !== value) oldNode.setAttribute(name, value);
  }
  patchChildren(oldNode, [...node.childNodes]);
}
