// The parts of the import form for a register: a file of things without times, which replaces its previous version.

import { selectRows } from "../api/broker.js";
import { dropdown, field } from "../ui/controls.js";
import { el, fieldRow, pluralize } from "../ui/dom.js";
import { renderTable } from "../ui/table.js";
import { columnDropdown, createDateOrderField, createZoneField, textInput } from "./table_settings.js";

const ROLES = [
  ["string", "Text"],
  ["integer", "Whole number"],
  ["decimal", "Decimal number"],
  ["double", "Scientific number"],
  ["boolean", "Yes or no"],
  ["date", "Date"],
  ["dateTime", "Date and time"],
  ["link", "Link to a thing"],
  ["label", "Label"],
  ["latitude", "Latitude"],
  ["longitude", "Longitude"],
  ["altitude", "Altitude (m)"],
  ["geometry", "Point or shape"],
  ["ignored", "Leave out"],
];
const MAX_LISTED_THINGS = 5;

/** Create the form for the `settings` of a register's preview, as `createSettingsForm` does for readings. */
export function createRegisterForm(settings, corrections, correct) {
  const { columns } = settings;
  const [first, others] = [settings.sensor_columns.slice(0, 1), settings.sensor_columns.slice(1)];
  const setColumns = chosen => correct({ sensor_columns: [...new Set(chosen)] });
  const textField = (label, key) =>
    field(
      label,
      textInput(key, settings[key], text => correct({ [key]: text })),
    );
  const createRow = name => {
    const select = dropdown(ROLES, settings.column_roles[name], {
      name: `role ${name}`,
      "aria-label": `Import ${name} as`,
      on: { change: () => correct({ column_roles: { ...corrections.column_roles, [name]: select.value } }) },
    });
    return el("tr", {}, el("td", {}, name), el("td", {}, select));
  };
  return el(
    "div",
    { class: "import-settings" },
    fieldRow(
      textField("Register", "register_name"),
      textField("Class", "class_name"),
      field("ID", columnDropdown("id", columns, first, null, setColumns)),
      field(
        "Together with",
        columnDropdown("second id column", columns, others, "No other column", chosen =>
          setColumns([...first, ...chosen]),
        ),
      ),
      textField("Start of the IRIs", "iri_prefix"),
      settings.date_order !== "" && createDateOrderField(settings, correct),
      ...(settings.has_offsets ? [] : createZoneField(settings, correct)),
    ),
    renderTable("Columns", ["Column", "Import as"], columns.map(createRow)),
  );
}

/** Compare a register's preview with the broker's data. Return { previousCount, removed, shared }, the last as IRIs. */
export async function compareWithBroker(preview, signal) {
  const rows = await selectRows(preview.members_query, signal);
  const listThings = isOwn =>
    new Set(rows.filter(row => (row.register.value === preview.register) === isOwn).map(row => row.thing.value));
  const [previous, things] = [listThings(true), new Set(preview.things)];
  return {
    previousCount: previous.size,
    removed: [...previous].filter(thing => !things.has(thing)),
    shared: [...listThings(false)].filter(thing => things.has(thing) && !previous.has(thing)),
  };
}

/** Create the notices that say what the import will replace, from the result of `compareWithBroker`. */
export function createReplacementNotices({ previousCount, removed, shared }, registerName) {
  const list = things =>
    things.slice(0, MAX_LISTED_THINGS).join(", ") + (things.length > MAX_LISTED_THINGS ? ", …" : "");
  const replaces = `The import replaces the register “${registerName}”, which has ${pluralize(previousCount, "thing")}.`;
  const removes = ` It removes ${pluralize(removed.length, "thing")} that this file lacks: ${list(removed)}. To keep them, choose another name for the register.`;
  const overwrites = `Another register has ${pluralize(shared.length, "thing")} of this file, with some of the same properties: ${list(shared)}. If this file is its new version, use that register's name. If these are other things, change the start of the IRIs.`;
  return [
    previousCount > 0 &&
      el("p", { class: `notice ${removed.length ? "warning" : ""}` }, replaces + (removed.length ? removes : "")),
    shared.length > 0 && el("p", { class: "notice error", role: "alert" }, el("b", {}, "Warning: "), overwrites),
  ];
}
