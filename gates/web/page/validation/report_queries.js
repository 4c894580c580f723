// The queries of validation reports. The broker evaluates all live ones incrementally.
//
// A report can have 100,000 results, so each query either counts them or has a limit. An argument `report` is the IRI
// of one report, or null for all that the client may read.

import { inAnyGraph } from "../data/dataset_statistics.js";
import { REPORT_FILTER } from "../rdf/derived_graphs.js";
import { LABEL_PATH } from "../rdf/labels.js";
import { group } from "../rdf/query_writer.js";
import { serializeTerm } from "../rdf/terms.js";
import { SHACL } from "./severities.js";

const MAX_REPORTS = 500;
export const MAX_RESULTS = 1000;
const MAX_TITLES = 25 * MAX_RESULTS; // a node can have a title in each of many languages
const PATH_AND_VALUE = [
  "OPTIONAL { ?result sh:resultPath ?path OPTIONAL { ?path sh:inversePath ?inversePath } }",
  "OPTIONAL { ?result <urn:triplewire:pathText> ?pathText }",
  "OPTIONAL { ?result sh:value ?value }",
];

function selectFromReports(report, projection, patterns, modifiers = "", dataPattern = "") {
  const filter = report ? `FILTER(?report = <${report}>)` : REPORT_FILTER;
  return `PREFIX sh: <${SHACL}>\nSELECT ${projection}\nWHERE ${group([`GRAPH ?report ${group(patterns)}`, dataPattern, filter])}\n${modifiers}`;
}

/** Build the query for the first reports. If `selectedReport` exists, it is always among them. */
export const buildReportsQuery = selectedReport =>
  selectFromReports(
    null,
    "?report",
    ["?report a sh:ValidationReport"],
    `ORDER BY ${selectedReport ? `DESC(?report = <${selectedReport}>) ` : ""}?report LIMIT ${MAX_REPORTS}`,
  );

/** Build the query for those of the properties `names` that a report has. Each says that a report is incomplete. */
export const buildGapsQuery = (report, names) =>
  selectFromReports(report, "DISTINCT ?gap", [
    names.map(name => `{ ?header <urn:triplewire:${name}> ?value BIND("${name}" AS ?gap) }`).join(" UNION "),
  ]);

export const buildTotalsQuery = report =>
  selectFromReports(
    report,
    "?severity (COUNT(*) AS ?count)",
    ["?result sh:resultSeverity ?severity"],
    "GROUP BY ?severity",
  );

/** Build the query that counts the results of each message. Its rows grow with the shapes, not with the data. */
export const buildMessagesQuery = report =>
  selectFromReports(
    report,
    "?shape ?severity ?message (COUNT(*) AS ?count)",
    ["?result sh:sourceShape ?shape ; sh:resultSeverity ?severity ; sh:resultMessage ?message"],
    "GROUP BY ?shape ?severity ?message",
  );

const groupPattern = ({ severity, message }) =>
  `?result sh:resultMessage ${serializeTerm(message)} ;\n  sh:resultSeverity ${serializeTerm(severity)} ;\n  sh:focusNode ?resource .`;

/** Build the query for the first results with one severity and message. */
export const buildGroupQuery = (report, messageGroup) =>
  selectFromReports(
    report,
    "?result ?report ?resource ?path ?inversePath ?pathText ?value",
    [groupPattern(messageGroup), ...PATH_AND_VALUE],
    `ORDER BY ?resource ?result LIMIT ${MAX_RESULTS}`,
  );

/** Build the query for each ?title of the blank focus nodes in the rows of `buildGroupQuery`. */
export const buildTitlesQuery = (report, messageGroup) =>
  selectFromReports(
    report,
    "?resource ?title",
    [groupPattern(messageGroup), "FILTER(isBlank(?resource))"],
    `ORDER BY ?resource ?title LIMIT ${MAX_TITLES}`,
    inAnyGraph(`?resource ${LABEL_PATH} ?title`),
  );

/** Build the query for all results with one severity and message, which the user can edit in the Query view. */
export const buildEditableGroupQuery = (report, messageGroup) =>
  `# Validation results\n${selectFromReports(report, "?resource ?value ?report", [
    groupPattern(messageGroup),
    "OPTIONAL { ?result sh:value ?value }",
  ])}`;

/** Build the query for the results about one resource, violations first. A result has a row for each message. */
export const buildResourceQuery = iri =>
  selectFromReports(
    null,
    "?result ?message ?report ?severity ?path ?inversePath ?pathText ?value",
    [`?result sh:focusNode <${iri}> ; sh:resultSeverity ?severity ; sh:resultMessage ?message .`, ...PATH_AND_VALUE],
    `ORDER BY DESC(?severity = sh:Violation) ?result LIMIT ${MAX_RESULTS}`,
  );

/** Write the pattern that binds ?node to the focus node of a row of `buildGroupQuery`. */
export const writeFocusNodePattern = ({ report, result }) =>
  `GRAPH <${report.value}> { <${result.value}> <${SHACL}focusNode> ?node }`;
