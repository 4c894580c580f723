// The Login tab, for a broker that requires tokens. The secret is sent once and discarded.

import { announce } from "../ui/announce.js";
import { field } from "../ui/controls.js";
import { el, statusLine } from "../ui/dom.js";
import { clientName, hasToken, logIn, secondsUntilExpiry, session, setToken } from "../api/session.js";

export function createLoginView() {
  const status = statusLine("login-state");
  const clientIdField = createField("client-id", "Client ID", "text");
  const secretField = createField("secret", "Secret", "password");
  const tokenField = createField("token", "Token", "password");
  const createForm = (title, fields, buttonText, onSubmit) => {
    const submit = async event => {
      event.preventDefault();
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
      { class: "card", "aria-label": title, on: { submit } },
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
    setToken(token);
  });
  session.addEventListener("change", () => {
    if (!hasToken()) return;
    const seconds = secondsUntilExpiry();
    const lifetime = seconds === null ? "" : `, for ${Math.ceil(seconds / 60)} minutes`;
    status.show(`Logged in${clientName() && ` as ${clientName()}`}${lifetime}.`);
  });
  const report = message => {
    status.show(message);
    announce(message);
  };
  session.addEventListener("logout", () => report("Logged out."));
  session.addEventListener("expire", () => report("The token has expired: log in again."));
  const element = el(
    "div",
    { class: "view login" },
    el(
      "div",
      {},
      el("h2", {}, "Log in"),
      el("p", { class: "muted" }, "This broker requires authentication."),
      status.element,
    ),
    credentialsForm,
    tokenForm,
    el("small", {}, "The token is kept in memory until it expires or you close the page. The secret is not stored."),
  );
  return { id: "login", title: "Login", icon: "LogIn", element };
}

function createField(id, label, type) {
  const input = el("input", { id, type, autocomplete: "off", spellcheck: "false", required: true });
  return { input, element: field(label, input) };
}
