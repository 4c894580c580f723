// The question about the roles of a table's columns. The readings that result are shown below it.

import { dropdown } from "../ui/controls.js";
import { button, el, toolRow } from "../ui/dom.js";
import { renderTable } from "../ui/table.js";

const ROLES = [
  ["time", "Time"],
  ["sensor", "Sensor"],
  ["quantity", "Quantity"],
  ["value", "Value"],
  ["unit", "Unit"],
  ["ignored", "Left out"],
];
const FILE_NAME_ROLES = ROLES.filter(([role]) => role === "sensor" || role === "ignored");
const ROLE_KEYS = ROLES.map(([role]) => `${role}_columns`);

/** The corrections that leave all roles to the draft again. */
export const UNSTATED_ROLES = Object.fromEntries([...ROLE_KEYS, "asks_roles"].map(key => [key, undefined]));

/** Return the corrections that take some columns out of their lists in `corrections`, so that they can get a new role. */
export function withdrawRoles(corrections, names) {
  return Object.fromEntries(ROLE_KEYS.map(key => [key, corrections[key]?.filter(name => !names.includes(name))]));
}

/** Create the table and the button for the doubt about roles. `correct` is called with each change, and to confirm. */
export function createRoleControls({ columns, sensor_name: sensorName, answers }, correct) {
  const confirmation = answers[0].corrections;
  // The user may change a further role before the next preview has arrived.
  const chosen = { ...confirmation, asks_roles: true };
  const createRow = ({ name, examples, role }) => {
    const change = () => {
      Object.assign(chosen, withdrawRoles(chosen, [name]));
      chosen[`${select.value}_columns`].push(name);
      confirmButton.disabled = true; // until the readings of the new roles are shown
      correct(chosen);
    };
    const select = dropdown(name === "$file" ? FILE_NAME_ROLES : ROLES, role, {
      name: `role ${name}`,
      "aria-label": `Role of ${name}`,
      on: { change },
    });
    return el("tr", {}, el("td", {}, name), el("td", {}, select), el("td", { class: "muted" }, examples));
  };
  const confirmButton = button("These roles are right", () => correct(confirmation), {
    disabled: !confirmation.time_columns.length || !confirmation.value_columns.length,
  });
  return [
    renderTable("Roles", ["Column", "Role", "First values"], columns.map(createRow)),
    toolRow(confirmButton, sensorName && `All readings get the sensor “${sensorName}”.`),
  ];
}
