// The Login tab, for a broker that requires tokens. The secret is sent once and discarded.

import { announce } from "../ui/announce.js";
import { field } from "../ui/controls.js";
import { el, statusLine } from "../ui/dom.js";
import { clientName, hasToken, logIn, session, setToken } from "../api/session.js";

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
  const showClient = () => hasToken() && status.show(`Logged in${clientName() && ` as ${clientName()}`}.`);
  session.addEventListener("change", showClient);
  showClient();
  const report = message => {
    status.show(message);
    announce(message);
  };
  session.addEventListener("logout", () => report("Logged out."));
  session.addEventListener("expire", () => report("Your session has ended. Log in again, or ask for a new link."));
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
    credentialsForm,
    tokenForm,
    el(
      "small",
      {},
      "With credentials, this browser stays logged in until you log out. The secret is not stored. A token is forgotten when you close or reload the page.",
    ),
  );
  return { id: "login", title: "Login", icon: "LogIn", element };
}

function createField(id, label, type) {
  const input = el("input", { id, type, autocomplete: "off", spellcheck: "false", required: true });
  return { input, element: field(label, input) };
}
