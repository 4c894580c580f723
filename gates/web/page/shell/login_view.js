// The login forms, for a broker that requires tokens. The secret is sent once and discarded.

import { announce } from "../ui/announce.js";
import { field } from "../ui/controls.js";
import { button, el, handleSubmit, statusLine } from "../ui/dom.js";
import { clientName, hasToken, logIn, session, setToken } from "../api/session.js";
import { confirmDialog } from "../ui/dialog.js";
import { deleteUserStorage, hasUserStorage } from "../ui/storage.js";
import { readEndedLogin } from "./login_end.js";

const MESSAGE_BY_END_REASON = {
  logout: "Logged out.",
  expiry: "Your session has ended. Log in again, or ask for a new link.",
};

export function createLoginView() {
  const status = statusLine("login-state");
  const clientIdField = createField("client-id", "Client ID", "text");
  const secretField = createField("secret", "Secret", "password");
  const tokenField = createField("token", "Token", "password");
  const createForm = (title, fields, buttonText, onSubmit) => {
    const submit = async () => {
      try {
        await onSubmit();
      } catch (error) {
        status.show(error.message, true);
      } finally {
        secretField.input.value = tokenField.input.value = "";
      }
    };
    return el(
      "form",
      { class: "card", "aria-label": title, on: handleSubmit(submit) },
      el("h3", {}, title),
      ...fields.map(({ element }) => element),
      el("button", { class: fields.includes(secretField) ? "primary" : null }, buttonText),
    );
  };
  const credentialsForm = createForm("With credentials", [clientIdField, secretField], "Log in", () =>
    logIn(clientIdField.input.value.trim(), secretField.input.value),
  );
  const tokenForm = createForm("With a token", [tokenField], "Use token", () => {
    const token = tokenField.input.value.trim();
    if (!/^[A-Za-z0-9._~+/-]+=*$/.test(token)) throw new Error("this is not a bearer token (RFC 6750, 2.1)");
    return setToken(token);
  });
  const showClient = () => hasToken() && status.show(`Logged in${clientName() && ` as ${clientName()}`}.`);
  session.addEventListener("change", showClient);
  const { reason, owner } = readEndedLogin();
  if (reason in MESSAGE_BY_END_REASON) {
    status.show(MESSAGE_BY_END_REASON[reason]);
    announce(MESSAGE_BY_END_REASON[reason]);
  }
  const element = el(
    "div",
    { class: "view login" },
    el(
      "div",
      {},
      el("h2", {}, "Log in"),
      el("p", { class: "muted" }, "Open the sign-in link that you were sent, or log in here."),
      status.element,
    ),
    reason === "logout" && hasUserStorage(owner) && createSavedWorkNotice(owner),
    credentialsForm,
    tokenForm,
    el(
      "small",
      {},
      "With credentials, this browser stays logged in until you log out. The secret is not stored. A token is forgotten when you close or reload the page.",
    ),
  );
  return { id: "login", title: "Login", icon: "LogIn", element, showError: text => status.show(text, true) };
}

/** Create the offer to delete what the user who has just logged out has saved in this browser. */
function createSavedWorkNotice(owner) {
  const deleteWork = async () => {
    const content = [el("p", {}, "This cannot be undone. Dashboards in the broker are not affected.")];
    if (!(await confirmDialog({ title: "Delete your saved work?", content, action: "Delete", isDestructive: true })))
      return;
    deleteUserStorage(owner);
    notice.remove();
  };
  const notice = el(
    "div",
    { class: "card saved-work" },
    "This browser keeps your queries and dashboards for your next login.",
    button("Delete them", deleteWork),
  );
  session.addEventListener("change", () => notice.remove());
  return notice;
}

function createField(id, label, type) {
  const input = el("input", { id, type, autocomplete: "off", spellcheck: "false", required: true });
  return { input, element: field(label, input) };
}
