// What the login changes in the page's frame: the tabs, the controls that need a scope, and the user's name.

import {
  clientName,
  hasOwnToken,
  hasToken,
  invitedRole,
  isAnonymous,
  logOut,
  may,
  mayConsumeStreams,
  session,
} from "../api/session.js";
import { confirmDialog } from "../ui/dialog.js";
import { button, el } from "../ui/dom.js";
import { openLoginForm } from "./login_end.js";

/** The tabs that not every client can use. The others need only the scope `query`. */
const IS_USABLE_BY_TAB_ID = {
  update: () => may("update"),
  jsap: () => invitedRole() !== "viewer",
  streams: mayConsumeStreams,
  operations: () => may("admin"),
  login: () => hasOwnToken() && invitedRole() === null,
};

/** Show the user's name, and only the tabs and controls that the user may use. Follow changes of the rights. */
export function installUserFrame(tabs) {
  const nameLabel = el("span");
  const logoutButton = button("Log out", () => (invitedRole() ? confirmLogout() : logOut()), { class: "quiet" });
  const userInfo = el("span", { id: "user" }, nameLabel, " ", logoutButton);
  document.getElementById("theme").before(userInfo);
  if (isAnonymous()) userInfo.replaceChildren(button("Log in", openLoginForm));
  const showUser = () => {
    document.body.classList.toggle("lacks-update", !may("update"));
    for (const [id, isUsable] of Object.entries(IS_USABLE_BY_TAB_ID)) tabs.setAvailable(id, isUsable());
    userInfo.hidden = !hasToken() && !isAnonymous();
    logoutButton.hidden = !hasOwnToken(); // only the proxy or the application can end its login
    nameLabel.textContent = `Logged in as ${clientName()}${invitedRole() ? ` (${invitedRole()})` : ""}`;
  };
  session.addEventListener("change", showUser);
  showUser();
}

async function confirmLogout() {
  const content = [el("p", {}, "Your link worked only once, so you will need a new one to log in again.")];
  if (await confirmDialog({ title: "Log out?", content, action: "Log out", isDestructive: true })) logOut();
}
