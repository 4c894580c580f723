// Sign-in links. A link is any route with the parameter `invitation`, whose code works once.
//
// The code is in the fragment, which reaches no server, and is removed from the address bar before anything else runs.
// It is sent only when the person clicks, so a program that opens the link for a preview does not use it up.

import { acceptInvitation, clientName, hasToken, resumeSession } from "../api/session.js";
import { button, el, preventOverlap, statusLine } from "../ui/dom.js";
import { currentRoute, recordRoute } from "../ui/router.js";

const PARAMETER = "invitation";

/**
 * Resume the browser's session, or let the person sign in with the link that opened the page.
 *
 * Return whether the person wants to log in another way.
 */
export async function signInAtStart(container) {
  const code = takeCode();
  // A link that is pasted into an open page changes only the fragment.
  addEventListener("popstate", event => {
    if (!currentRoute().parameters.has(PARAMETER)) return;
    event.stopImmediatePropagation();
    location.reload();
  });
  await resumeSession();
  if (code === null) return false;
  const name = readName(code);
  if (hasToken() && clientName() === name) return false; // the person has opened the used link again
  await new Promise(resolve => container.append(createWelcome(code, name, resolve)));
  container.replaceChildren();
  return !hasToken();
}

function takeCode() {
  const { id, parameters } = currentRoute();
  const code = parameters.get(PARAMETER);
  parameters.delete(PARAMETER);
  if (code !== null) recordRoute(id, { parameters }, true);
  return code;
}

function readName(code) {
  try {
    const bytes = atob(code.split(".")[0].replaceAll("-", "+").replaceAll("_", "/"));
    return new TextDecoder().decode(Uint8Array.from(bytes, character => character.charCodeAt(0)));
  } catch {
    return "";
  }
}

function createWelcome(code, name, onDone) {
  const status = statusLine("invitation-state");
  const skipText = hasToken() ? `Stay logged in as ${clientName()}` : "Log in another way";
  const skipButton = button(skipText, onDone, { hidden: !hasToken() });
  const signInButton = el("button", { type: "button", class: "primary" }, "Log in");
  const signIn = async () => {
    try {
      await acceptInvitation(code);
      onDone();
    } catch (error) {
      status.show(error.status ? error.message : "The broker does not respond. Try again.", true);
      if (error.status !== 400) return;
      signInButton.hidden = explanation.hidden = true;
      skipButton.hidden = false;
      skipButton.focus();
    }
  };
  signInButton.addEventListener("click", preventOverlap(signInButton, signIn));
  const explanation = el(
    "p",
    { class: "muted" },
    "This link works once, so use it in the browser where you want to stay logged in.",
  );
  const heading = el("h2", {}, name ? `Welcome, ${name}` : "Welcome");
  const card = el("div", { class: "card" }, heading, explanation, status.element, signInButton, skipButton);
  return el("section", { class: "invitation-page" }, el("div", { class: "view login invitation" }, card));
}
