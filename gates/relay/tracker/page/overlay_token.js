// The form for the token that a secured tracker requires.

import { button, el, statusLine } from "./ui/dom.js";
import { hasToken, setToken, tokenEvents } from "./overlay_requests.js";

export function createTokenForm() {
  const status = statusLine("token-state");
  const input = el("input", {
    id: "token",
    type: "password",
    autocomplete: "off",
    spellcheck: "false",
    required: true,
  });
  const logOutButton = button("Log out", () => setToken(""), { hidden: true });
  const submit = event => {
    event.preventDefault();
    const token = input.value.trim();
    input.value = "";
    if (/^[A-Za-z0-9._~+/-]+=*$/.test(token)) setToken(token);
    else status.show("this is not a bearer token (RFC 6750, 2.1)", true);
  };
  const element = el(
    "form",
    { class: "card token", "aria-label": "Token", hidden: true, on: { submit } },
    el(
      "p",
      {},
      "This tracker requires a token from its broker, for a client that may read a stream. " +
        "The token is kept in memory until you close the page.",
    ),
    el(
      "div",
      { class: "tools" },
      el("label", { for: "token" }, "Token"),
      input,
      el("button", { class: "primary" }, "Use token"),
      logOutButton,
      status.element,
    ),
  );
  tokenEvents.addEventListener("change", () => {
    logOutButton.hidden = !hasToken();
    status.show("");
  });
  return {
    element,
    setVisible: isVisible => {
      element.hidden = !isVisible;
    },
  };
}
