// Copying text to the clipboard.

import { announce } from "./announce.js";
import { field } from "./controls.js";
import { showDialog } from "./dialog.js";
import { el } from "./dom.js";
import { labeledButton } from "./icons.js";
import { showToast } from "./toast.js";

const CONFIRMATION_MS = 2000;

/** Copy a text, and return whether that worked. If not, show the text for the user to copy. */
export async function copyText(text) {
  const isCopied =
    (await navigator.clipboard?.writeText(text).then(
      () => true,
      () => false,
    )) || copyWithCommand(text);
  if (!isCopied) showDialog("Copy this text", el("pre", { tabindex: 0 }, text));
  return isCopied;
}

/** Copy the absolute URL of a route, and confirm it with a message. */
export async function copyLink(href, message = "Link copied.") {
  const isLoopback = /^(localhost|127\.[\d.]+|\[::1\])$/.test(location.hostname);
  const url = new URL(href, location.href).href;
  if (!(await copyText(url))) return;
  if (!isLoopback) return showToast(message);
  const input = el("input", { value: url });
  showDialog(
    "Share",
    el("p", {}, message),
    el(
      "p",
      { class: "muted" },
      `It works only on this computer. For others, replace ${location.hostname} with an address at which they can reach the broker.`,
    ),
    field("Link", input),
    copyButton("Copy", () => input.value),
  );
}

/** Create a button that copies the result of `getText()`, and confirms it for a moment. */
export function copyButton(label, getText, attributes = {}) {
  const control = labeledButton(
    "Copy",
    label,
    async () => {
      if (!(await copyText(getText()))) return;
      control.lastChild.textContent = "Copied";
      announce("Copied");
      setTimeout(() => {
        control.lastChild.textContent = label;
      }, CONFIRMATION_MS);
    },
    attributes,
  );
  return control;
}

/** Copy without the Clipboard API, which browsers offer only on HTTPS and localhost. */
function copyWithCommand(text) {
  const onCopy = event => {
    event.clipboardData.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", onCopy);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", onCopy);
  return isCopied;
}
