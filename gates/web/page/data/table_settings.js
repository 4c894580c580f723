// The form in which the user corrects the broker's draft for a table file: the time, the sensor, the values and units.

import { dropdown, field } from "../ui/controls.js";
import { el, fieldRow } from "../ui/dom.js";
import { LOCAL_TIME_ZONE } from "../ui/format.js";
import { renderTable } from "../ui/table.js";
import { withdrawRoles } from "./column_roles.js";

const DATE_ORDERS = [
  ["dmy", "Day first"],
  ["mdy", "Month first"],
  ["ymd", "Year first"],
];
let listCount = 0;

/**
 * Create the form for the `settings` of a preview.
 *
 * `correct` is called with the corrections that the user changes. A value of undefined withdraws a correction.
 */
export function createSettingsForm(settings, corrections, correct) {
  // A column that becomes the time or the sensor loses its other role.
  const correctKey = changes =>
    correct({ ...withdrawRoles(corrections, changes.time_columns ?? changes.sensor_columns ?? []), ...changes });
  return el(
    "div",
    { class: "import-settings" },
    fieldRow(...createTimeFields(settings, correctKey)),
    fieldRow(...createSensorFields(settings, correctKey)),
    createValueTable(settings, corrections, correct),
  );
}

function createTimeFields(settings, correct) {
  const columns = settings.time_columns;
  const setColumns = chosen => correct({ time_columns: chosen, time_format: undefined, date_order: undefined });
  const [dateColumns, clockColumns] = columns.length === 2 ? columns.map(name => [name]) : [columns, []];
  return [
    field(
      "Time",
      columnDropdown("time", settings.columns, dateColumns, columns.length ? null : "Choose a column", setColumns),
    ),
    columns.length > 0 &&
      columns.length <= 2 &&
      field(
        "Time of day",
        columnDropdown("time of day", settings.columns, clockColumns, "In the same column", chosen =>
          setColumns([...dateColumns, ...chosen]),
        ),
      ),
    settings.date_order !== "" && createDateOrderField(settings, correct),
    field(
      "Time format",
      textInput("time format", settings.time_format, format => correct({ time_format: format }), {
        placeholder: "ISO 8601",
      }),
    ),
    ...createZoneField(settings, correct),
  ];
}

export function createDateOrderField(settings, correct) {
  const select = dropdown(DATE_ORDERS, settings.date_order, {
    name: "date order",
    on: { change: () => correct({ date_order: select.value }) },
  });
  return field("Date order", select);
}

/** Create the field for the time zone, and its list of suggestions. */
export function createZoneField(settings, correct) {
  const zones = suggestions([...new Set([LOCAL_TIME_ZONE, "UTC", ...Intl.supportedValuesOf("timeZone")])]);
  const input = textInput("zone", settings.zone ?? "", zone => correct({ zone }), {
    list: zones.id,
    disabled: settings.has_offsets,
    placeholder: describeEmptyZone(settings),
  });
  return [field("Time zone", input), zones];
}

function describeEmptyZone({ zone, has_offsets }) {
  if (has_offsets) return "Given by the times";
  return zone === null ? `Such as ${LOCAL_TIME_ZONE}` : "Given by a column";
}

function createSensorFields(settings, correct) {
  const quantityField = field(
    "Each column is a sensor of",
    textInput("quantity", settings.sensor_per_column, quantity => correct({ sensor_per_column: quantity }), {
      placeholder: "A quantity, such as PM10",
    }),
  );
  if (settings.sensor_per_column) return [quantityField];
  const columns = settings.sensor_columns;
  const [first, others] = [columns.slice(0, 1), columns.slice(1)];
  const setColumns = chosen => correct({ sensor_columns: [...new Set(chosen)] });
  return [
    field("Sensor", columnDropdown("sensor", settings.columns, first, "The same in all rows", setColumns)),
    columns.length
      ? field(
          "Together with",
          columnDropdown("second sensor column", settings.columns, others, "No other column", chosen =>
            setColumns([...first, ...chosen]),
          ),
        )
      : field(
          "Sensor name",
          textInput("sensor name", decodeURIComponent(settings.sensor_name), name => correct({ sensor_name: name })),
        ),
    columns.length === 0 && settings.value_columns.length > 1 && quantityField,
  ];
}

/** Create the table in which the user ticks the columns of values, and gives their units or those of their series. */
function createValueTable(settings, corrections, correct) {
  const series = settings.series_names;
  const listImported = () => corrections.value_columns ?? settings.value_columns;
  const units = suggestions(settings.known_units);
  const createSeriesRow = name => {
    const seriesUnits = corrections.series_units ?? {};
    const unitInput = textInput(
      `series unit ${name}`,
      Object.hasOwn(seriesUnits, name) ? seriesUnits[name] : "",
      unit => correct({ series_units: { ...corrections.series_units, [name]: unit } }),
      { "aria-label": `Unit of ${name}`, list: units.id, placeholder: "Unknown" },
    );
    return el("tr", {}, el("td", {}, `Unit of ${name}`), el("td", {}, unitInput));
  };
  const createColumnRow = name => {
    const isIgnored = !listImported().includes(name);
    const toggle = () => {
      // The user may have ticked another column since this table was created.
      const others = listImported().filter(other => other !== name);
      const values = checkbox.checked ? [...others, name] : others;
      const quantity = values.length > 1 ? { quantity_columns: undefined } : {}; // such a row has only one value
      correct({ ...withdrawRoles(corrections, [name]), ...quantity, value_columns: values });
    };
    const checkbox = el("input", {
      type: "checkbox",
      name: `import ${name}`,
      checked: !isIgnored,
      on: { change: toggle },
    });
    const isConstant = Object.hasOwn(settings.units, name);
    const unitInput = textInput(
      `unit ${name}`,
      isConstant ? settings.units[name] : "",
      unit => correct({ units: { ...corrections.units, [name]: unit } }),
      {
        "aria-label": `Unit of ${name}`,
        list: units.id,
        hidden: isIgnored || series.length > 0,
        placeholder: isConstant ? "None" : "From a column",
      },
    );
    return el("tr", {}, el("td", {}, el("label", {}, checkbox, name)), el("td", {}, unitInput));
  };
  const keyColumns = [...settings.time_columns, ...settings.sensor_columns];
  const columns = settings.columns.filter(name => !keyColumns.includes(name) || listImported().includes(name));
  const rows = [...columns.map(createColumnRow), ...series.map(createSeriesRow)];
  const table = renderTable("Units", ["Values", "Unit"], rows);
  table.append(units);
  return table;
}

/** Create a <select> for an array of column names: none if there is a `noneText`, one, or the present combination. */
export function columnDropdown(name, columns, selected, noneText, onChange) {
  const choices = [
    ...(noneText ? [[]] : []),
    ...(selected.length > 1 ? [selected] : []),
    ...columns.map(column => [column]),
  ];
  const select = dropdown(
    choices.map(names => [JSON.stringify(names), names.join(" + ") || noneText]),
    JSON.stringify(selected),
    { name, on: { change: () => onChange(JSON.parse(select.value)) } },
  );
  return select;
}

export function textInput(name, value, onChange, attributes = {}) {
  const change = () => onChange(input.value.trim());
  const input = el("input", { name, value, autocomplete: "off", spellcheck: "false", ...attributes, on: { change } });
  return input;
}

const suggestions = values =>
  el("datalist", { id: `suggestions-${(listCount += 1)}` }, ...values.map(value => el("option", { value })));
