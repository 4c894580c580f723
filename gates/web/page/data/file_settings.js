// The part of the import form that says how a file is written: its encoding, separator, header and numbers.

import { dropdown, field } from "../ui/controls.js";
import { fieldRow } from "../ui/dom.js";
import { UNSTATED_ROLES } from "./column_roles.js";
import { textInput } from "./table_settings.js";

const SEPARATORS = [
  [",", "Comma"],
  [";", "Semicolon"],
  ["\t", "Tab"],
  ["|", "Vertical bar"],
  ["whitespace", "Spaces"],
];
const NUMBER_FORMATS = [
  ["", "Detected"],
  [".", "1,234.5"],
  [",", "1.234,5"],
];
/** The fields that appear once their question is answered, so that the answer can be changed. */
const ANSWER_FIELDS = {
  repeated_hour: ["Repeated hour", ["first", "Summer time"], ["second", "Winter time"]],
  drops_invalid_rows: ["Flagged rows", [true, "Leave out"], [false, "Import"]],
  multiline: ["Line breaks in cells", [true, "Yes"], [false, "No"]],
};

/** Create the fields for the `settings` of a preview of either kind, as `createSettingsForm` does for the columns. */
export function createFileFields(preview, corrections, correct) {
  const { settings } = preview;
  // Another table may have other columns, so the choices of columns are withdrawn.
  const correctTable = changes => correct({ ...UNSTATED_ROLES, ...changes });
  const choose = (label, choices, value, onChange) => {
    const select = dropdown(choices, value, { name: label, on: { change: () => onChange(select.value) } });
    return field(label, select);
  };
  const enter = (label, value, placeholder, onChange) =>
    field(label, textInput(label, value, onChange, { placeholder }));
  const setHeaderLine = text => correctTable({ header_line: text || undefined });
  const setMissingValues = text => correct({ missing_values: text.split(/[;\s]+|, /).filter(Boolean) });
  const answerFields = Object.entries(ANSWER_FIELDS)
    .filter(([key]) => corrections[key] !== undefined)
    .map(([key, [label, ...answers]]) => {
      const choices = answers.map(([value, text]) => [JSON.stringify(value), text]);
      return choose(label, choices, JSON.stringify(corrections[key]), text => correct({ [key]: JSON.parse(text) }));
    });
  return fieldRow(
    ...answerFields,
    choose("Number format", NUMBER_FORMATS, corrections.decimal ?? "", decimal => correct({ decimal })),
    preview.kind === "readings" &&
      enter("Missing values", settings.missing_values.join(" "), "Such as -999 ERR", setMissingValues),
    settings.first_year > 0 &&
      enter("Earliest year", String(settings.first_year), "", text => correct({ first_year: text || undefined })),
    settings.is_csv && choose("Separator", SEPARATORS, settings.delimiter, delimiter => correctTable({ delimiter })),
    settings.is_csv &&
      enter("Header line", String(corrections.header_line ?? ""), "Detected; 0 for none", setHeaderLine),
    enter("Encoding", settings.encoding, "Detected", encoding => correctTable({ encoding })),
  );
}
