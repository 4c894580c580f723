// What the login changes in the page's frame: the tabs, the client's name, and the way to the Login tab and back.

import { clientName, hasToken, invitedRole, logOut, may, session } from "../api/session.js";
import { confirmDialog } from "../ui/dialog.js";
import { button, el } from "../ui/dom.js";
import { currentRoute, navigate } from "../ui/router.js";

/** The tabs that not every client can use. The others need only the scope `query`. */
const IS_USABLE_BY_TAB_ID = {
  update: () => may("update"),
  jsap: () => invitedRole() !== "viewer",
  streams: () => invitedRole() === null,
  operations: () => may("admin"),
};

/** Show the Login tab when a request needs a token, and return to the previous route after the login. */
export function installLoginRedirect(tabs, startsWithLogin) {
  let returnRoute = null;
  const showLogin = () => {
    if (hasToken() || tabs.currentId === "login") return;
    returnRoute = currentRoute();
    tabs.setAvailable("login", true);
    tabs.select("login");
  };
  session.addEventListener("unauthorized", showLogin);
  session.addEventListener("logout", showLogin);
  const nameLabel = el("span");
  const userInfo = el(
    "span",
    { id: "user", hidden: true },
    nameLabel,
    " ",
    button("Log out", () => (invitedRole() ? confirmLogout() : logOut()), { class: "quiet" }),
  );
  document.getElementById("theme").before(userInfo);
  const showClient = () => {
    for (const scope of ["update", "admin"]) document.body.classList.toggle(`lacks-${scope}`, !may(scope));
    for (const [id, isUsable] of Object.entries(IS_USABLE_BY_TAB_ID)) tabs.setAvailable(id, isUsable());
    userInfo.hidden = !hasToken();
    const role = invitedRole() ? ` (${invitedRole()})` : "";
    nameLabel.textContent = clientName() ? `Logged in as ${clientName()}${role}` : "Logged in";
    if (!hasToken() || returnRoute === null) return;
    const { id, parameters } = returnRoute;
    returnRoute = null;
    navigate(id, parameters);
  };
  session.addEventListener("change", showClient);
  showClient();
  if (startsWithLogin) showLogin();
}

async function confirmLogout() {
  const content = [el("p", {}, "Your link worked only once, so you will need a new one to log in again.")];
  if (await confirmDialog({ title: "Log out?", content, action: "Log out", isDestructive: true })) await logOut();
}
