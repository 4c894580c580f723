// The table of the connections that can hold subscriptions.

import { sendDelete } from "../api/broker.js";
import { paths } from "../api/settings.js";
import { emptyState } from "../ui/controls.js";
import { button } from "../ui/dom.js";
import { showToast } from "../ui/toast.js";
import { badge, renderTime } from "./figures.js";
import { PolledTable } from "./polled_table.js";

const MAX_STALL_SECONDS = 1; // a write that takes longer is waiting for the client to read

export const connectionName = ({ client, kind, id }) => `${client || kind} ${id}`;
export const isSlow = connection => connection.coalesced || connection.stalled_s > MAX_STALL_SECONDS;

/** @param refresh Called after the user has closed a connection. */
export function createConnectionsPanel(refresh) {
  const renderButton = connection =>
    button("Disconnect", () => disconnect(connection).then(refresh), {
      "aria-label": `Disconnect connection ${connection.id}`,
    });
  const table = new PolledTable(
    "Connections",
    [
      ["Client", connectionName, "name"],
      ["State", renderState],
      ["Address", ({ address }) => address ?? "–", "secondary"],
      ["Connected", ({ since }) => renderTime(since * 1000), "secondary"],
      ["Subscriptions", ({ subscriptions }) => subscriptions, "number secondary"],
      ["Unread changes", ({ waiting }) => waiting, "number secondary"],
      ["Action", renderButton, "actions"],
    ],
    {
      id: "connections",
      key: connectionName,
      placeholder: emptyState(
        "Link",
        "No connections",
        "Clients appear here when they connect to subscribe to a query.",
      ),
    },
  );
  return {
    id: "connections",
    title: "Connections",
    element: table.element,
    show: ({ connections }) => table.show(connections),
  };
}

function renderState({ stalled_s: stalledSeconds, coalesced }) {
  if (stalledSeconds > MAX_STALL_SECONDS) return badge(`Not reading for ${Math.round(stalledSeconds)} s`, "warning");
  return coalesced ? badge("Slow: notifications are merged", "warning") : badge("OK", "success");
}

async function disconnect(connection) {
  try {
    await sendDelete(`${paths.connections}/${connection.id}`);
    showToast(`Disconnected ${connectionName(connection)}. It may reconnect.`);
  } catch (error) {
    showToast(error.message);
  }
}
