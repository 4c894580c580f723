// The start of the page, which shows no view until the broker has admitted the user.

import { isAdmitted, resumeOuterLogin, resumeSession, session } from "../api/session.js";
import { paths } from "../api/settings.js";
import { button, el } from "../ui/dom.js";
import { adoptUser, expectsLogin, hideUsersRoute, installLoginEnd } from "./login_end.js";
import { installLinkReload, welcomeInvitedPerson } from "./login_link.js";

const RETRY_MS = 5000;

/** Resume the browser's login, or let the person log in with a link or with `loginView`, shown in `container`. */
export async function logInAtStart(container, loginView) {
  installLinkReload();
  installLoginEnd();
  await resumeSession();
  await welcomeInvitedPerson(container);
  if (!isAdmitted()) await waitForLogin(container, loginView);
  container.replaceChildren();
  adoptUser();
}

async function waitForLogin(container, loginView) {
  const loggedIn = new Promise(resolve => session.addEventListener("change", resolve, { once: true }));
  const page = el("section", { id: "panel-login", class: "entry-page" }, loginView.element);
  const skipLogin = () => resumeOuterLogin(true).catch(error => loginView.showError(error.message));
  const skipOffer = el("div", {}, button("Continue without logging in", skipLogin));
  const mayBeAnonymous = !expectsLogin();
  while (!isAdmitted()) {
    const error = await resumeOuterLogin(mayBeAnonymous).catch(error => error);
    if (isAdmitted()) break;
    if (error.isPublic && !skipOffer.isConnected) loginView.element.firstChild.after(skipOffer);
    if (!page.isConnected && (paths.session || error.needsLogin)) {
      hideUsersRoute();
      container.append(page);
    }
    if (error.hasBadToken) loginView.showError(`The proxy's login was refused: ${error.message}`);
    // A missing token requires a login. Other errors may be temporary, and a wall display is unattended.
    const mayPass = error.status !== 401 || error.hasBadToken;
    const retryDelay = new Promise(resolve => mayPass && setTimeout(resolve, RETRY_MS));
    await Promise.race([loggedIn, retryDelay]);
  }
  skipOffer.remove();
}
