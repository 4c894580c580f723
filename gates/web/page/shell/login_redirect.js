// Redirection to the Login tab and back, and the name of the logged-in client in the sidebar.

import { button, el } from "../ui/dom.js";
import { currentRoute, navigate } from "../ui/router.js";
import { clientName, hasToken, logOut, may, session } from "../api/session.js";

/** Show the Login tab when a request needs a token, and return to the previous route after the login. */
export function installLoginRedirect(tabs) {
  let returnRoute = null;
  session.addEventListener("unauthorized", () => {
    if (hasToken() || tabs.currentId === "login") return;
    returnRoute = currentRoute();
    tabs.setAvailable("login", true);
    tabs.select("login");
  });
  const nameLabel = el("span");
  const userInfo = el(
    "span",
    { id: "user", hidden: true },
    nameLabel,
    " ",
    button("Log out", logOut, { class: "quiet" }),
  );
  document.getElementById("theme").before(userInfo);
  session.addEventListener("change", () => {
    for (const scope of ["update", "admin"]) document.body.classList.toggle(`lacks-${scope}`, !may(scope));
    userInfo.hidden = !hasToken();
    nameLabel.textContent = clientName() ? `Logged in as ${clientName()}` : "Logged in";
    if (!hasToken() || returnRoute === null) return;
    const { id, parameters } = returnRoute;
    returnRoute = null;
    navigate(id, parameters);
  });
}
