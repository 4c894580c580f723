// Sign-in links. A link is any route with the parameter `invitation`, whose code works once.
//
// The code is in the fragment, which reaches no server. It is sent only when the person clicks, so a program that opens
// the link for a preview does not use it up. Until then it stays in the address, so that the person can reload the page
// or open it in another browser.

import { acceptInvitation, clientName, hasToken, session } from "../api/session.js";
import { button, el, preventOverlap, statusLine } from "../ui/dom.js";
import { currentRoute, recordRoute } from "../ui/router.js";

const PARAMETER = "invitation";

/** Reload the page when a link is pasted into it, which changes only the fragment. */
export function installLinkReload() {
  addEventListener("popstate", event => {
    if (!currentRoute().parameters.has(PARAMETER)) return;
    event.stopImmediatePropagation();
    location.reload();
  });
}

/** If a link has opened the page, offer to log in with it. Return when the person has done so, or has declined. */
export async function welcomeInvitedPerson(container) {
  const code = currentRoute().parameters.get(PARAMETER);
  if (code === null) return;
  const name = readName(code);
  await new Promise(resolve => {
    // The link may have been used already, by this window or by another one.
    const continueIfLoggedIn = () => hasToken() && clientName() === name && resolve();
    session.addEventListener("change", continueIfLoggedIn);
    continueIfLoggedIn();
    container.append(createWelcome(code, name, resolve));
  });
  container.replaceChildren();
  removeCode();
}

function removeCode() {
  const { id, parameters } = currentRoute();
  parameters.delete(PARAMETER);
  recordRoute(id, { parameters }, true);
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
      if (hasToken()) onDone(); // otherwise another user was logged in, and the page is about to reload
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
  return el("section", { class: "entry-page invitation-page" }, el("div", { class: "view login invitation" }, card));
}
