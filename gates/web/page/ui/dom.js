// Helpers that build DOM elements. Strings are always inserted as text, never parsed as markup.

const SVG_NAMESPACE = "http://www.w3.org/2000/svg";

/** Create an HTML element. `attributes.on` maps event types to listeners. Children are nodes or strings. */
export function el(tag, attributes = {}, ...children) {
  return populate(document.createElement(tag), attributes, children);
}

/** Create an SVG element, with the same arguments as `el`. */
export function svg(tag, attributes = {}, ...children) {
  return populate(document.createElementNS(SVG_NAMESPACE, tag), attributes, children);
}

function populate(element, { on = {}, ...attributes }, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === true) element.setAttribute(name, "");
    else if (value !== false && value != null) element.setAttribute(name, String(value));
  }
  for (const [eventType, listener] of Object.entries(on)) element.addEventListener(eventType, listener);
  element.append(...children.filter(child => child != null && child !== false));
  return element;
}

export const toolRow = (...children) => el("div", { class: "tools" }, ...children);
export const fieldRow = (...fields) => el("div", { class: "field-row" }, ...fields);
export const viewHeader = (...children) => el("div", { class: "view-header" }, ...children);

export function button(text, onClick, attributes = {}) {
  return el("button", { type: "button", ...attributes, on: { click: onClick } }, text);
}

/** Return the listeners of a form that calls `onSubmit` in place of loading another page. */
export const handleSubmit = onSubmit => ({
  submit(event) {
    event.preventDefault();
    onSubmit();
  },
});

/** Set an element's text only if it differs, which preserves the user's selection and avoids repeated announcements. */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Make `elements` the children of `parent` with few moves, because moving an element takes its focus. */
export function arrangeChildren(parent, elements) {
  const wanted = new Set(elements);
  for (const child of [...parent.children]) if (!wanted.has(child)) child.remove();
  elements.forEach((element, index) => {
    if (parent.children[index] !== element) parent.insertBefore(element, parent.children[index] ?? null);
  });
}

/** Render SPARQL so that no line ends between a question mark and the name of its variable. */
export const renderSparql = text =>
  text.split(/(\?\w)/).map((part, index) => (index % 2 ? el("span", {}, part) : part));

/** Wrap an async action so that calls are ignored while it runs. `control` is shown as disabled during that time. */
export function preventOverlap(control, action) {
  let isRunning = false;
  return async (...args) => {
    if (isRunning) return;
    isRunning = true;
    control.setAttribute("aria-disabled", "true");
    try {
      await action(...args);
    } finally {
      isRunning = false;
      control.removeAttribute("aria-disabled");
    }
  };
}

/** Create a status line that screen readers announce. Return { element, show(text, isError) }. */
export function statusLine(id = null) {
  const element = el("output", { id, "aria-live": "polite" });
  return {
    element,
    show(text, isError = false) {
      element.textContent = text;
      element.classList.toggle("error", isError);
    },
  };
}

/** Format a count with its noun, as in "1 row" and "2 rows". */
export const pluralize = (count, noun) => `${count.toLocaleString("en-US")} ${noun}${count === 1 ? "" : "s"}`;
