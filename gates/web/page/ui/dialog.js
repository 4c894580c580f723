// Modal dialogs.

import { button, el, handleSubmit, preventOverlap, statusLine } from "./dom.js";

/** Show content in a dialog with a Close button. Return the dialog. */
export function showDialog(title, ...content) {
  const dialog = openDialog(title, ...content, actionRow(button("Close", () => dialog.close())));
  return dialog;
}

/**
 * Show a form with Cancel and a submit button. Return a promise of whether the user submitted it.
 *
 * `onSubmit` may be async. If it throws, the dialog stays open and shows the error. With `isDestructive`, Cancel has
 * the focus, so that a repeated key press does no harm. `createErrorView(status)` may return { element, showError }.
 */
export function confirmDialog({ title, content, action, isDestructive = false, onSubmit = () => {}, createErrorView }) {
  const status = statusLine();
  const errorView = createErrorView?.(status) ?? { showError: error => status.show(error.message, true) };
  const submitButton = el("button", { class: isDestructive ? "danger" : "primary" }, action);
  const submitOnce = preventOverlap(submitButton, async () => {
    status.show("");
    try {
      await onSubmit();
      dialog.close("submitted");
    } catch (error) {
      errorView.showError(error);
      status.element.scrollIntoView({ block: "nearest" });
      submitButton.scrollIntoView({ block: "nearest" });
    }
  });
  const actions = actionRow(
    button("Cancel", () => dialog.close(), { autofocus: isDestructive }),
    submitButton,
  );
  const dialog = openDialog(
    title,
    el("form", { on: handleSubmit(submitOnce) }, ...content, status.element, errorView.element, actions),
  );
  return new Promise(resolve => dialog.addEventListener("close", () => resolve(dialog.returnValue === "submitted")));
}

const actionRow = (...buttons) => el("div", { class: "tools dialog-actions" }, ...buttons);

function openDialog(title, ...content) {
  const dialog = el("dialog", { "aria-label": title }, el("h2", {}, title), ...content);
  const close = () => dialog.close();
  addEventListener("popstate", close); // the user follows a link in the dialog, or goes back
  dialog.addEventListener("close", () => {
    removeEventListener("popstate", close);
    dialog.remove();
  });
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}
