// A parser for JSON SPARQL Application Profiles (JSAP).

const GRAPH_PARAMETERS = {
  update: ["using-graph-uri", "using-named-graph-uri"],
  query: ["default-graph-uri", "named-graph-uri"],
};
const SECTION_NAMES = { update: "updates", query: "queries" };
export const MAX_PROFILE_BYTES = 4 * 1024 * 1024;

/**
 * Parse a profile into { namespaces, updates, queries }. Throw an Error that names the invalid member.
 *
 * Each update or query is { kind, name, sparql, forcedBindings, graphs }.
 */
export function parseProfile(text) {
  let json;
  try {
    json = JSON.parse(text);
  } catch (error) {
    throw new Error(`this is not JSON: ${error.message}`);
  }
  if (!isObject(json)) throw new Error("a profile must be a JSON object");
  const namespaces = getObject(json, "namespaces", "");
  const parseSection = kind =>
    Object.entries(getObject(json, SECTION_NAMES[kind], "")).map(([name, entry]) =>
      parseEntry(kind, name, entry, json),
    );
  const profile = { namespaces, updates: parseSection("update"), queries: parseSection("query") };
  if (!profile.updates.length && !profile.queries.length) throw new Error("this profile has no updates and no queries");
  return profile;
}

function parseEntry(kind, name, entry, profileJson) {
  const path = `${SECTION_NAMES[kind]}.${name}`;
  if (!isObject(entry) || typeof entry.sparql !== "string") throw new Error(`${path}.sparql must be a string`);
  const forcedBindings = Object.entries(getObject(entry, "forcedBindings", path)).map(([variable, binding]) => {
    if (!isObject(binding)) throw new Error(`${path}.forcedBindings.${variable} must be an object`);
    const { value } = binding;
    return {
      variable,
      type: binding.type ?? "literal",
      datatype: binding.datatype,
      language: binding.language,
      defaults: Array.isArray(value) && value.length ? value.map(valueToString) : [valueToString(value)],
      isRequired: value == null || (value === "" && binding.type !== "literal"),
    };
  });
  return { kind, name, sparql: entry.sparql, forcedBindings, graphs: parseGraphs(kind, entry, path, profileJson) };
}

/** Return an entry's graph parameters, with the profile's as defaults (SPARQL 1.1 Protocol, 2.1.4 and 2.2.3). */
function parseGraphs(kind, entry, path, profileJson) {
  const parameters = {};
  for (const name of GRAPH_PARAMETERS[kind]) {
    const iris = getObject(entry, "graphs", path)[name] ?? getObject(profileJson, "graphs", "")[name];
    if (iris !== undefined && iris !== null) parameters[name] = [iris].flat().map(String);
  }
  return parameters;
}

/** Return an optional member that must be an object. `path` locates `parent` in the error message. */
function getObject(parent, name, path) {
  const member = parent[name] ?? {};
  if (!isObject(member)) throw new Error(`${path ? `${path}.` : ""}${name} must be an object`);
  return member;
}

const valueToString = value => String((isObject(value) ? value.value : value) ?? "");
const isObject = value => typeof value === "object" && value !== null && !Array.isArray(value);
