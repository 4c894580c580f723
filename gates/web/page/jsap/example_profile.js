// A small application profile for users who have none yet.

const room = { type: "uri", value: "ex:kitchen" };

export const EXAMPLE_PROFILE = {
  namespaces: { ex: "http://example.org/" },
  updates: {
    SET_TEMPERATURE: {
      sparql:
        "DELETE { ?room ex:temperature ?old }\nINSERT { ?room ex:temperature ?value }\nWHERE { OPTIONAL { ?room ex:temperature ?old } }",
      forcedBindings: { room, value: { type: "literal", datatype: "xsd:decimal", value: "21.5" } },
    },
    REMOVE_TEMPERATURE: { sparql: "DELETE WHERE { ?room ex:temperature ?value }", forcedBindings: { room } },
  },
  queries: {
    TEMPERATURES: { sparql: "SELECT ?room ?temperature\nWHERE { ?room ex:temperature ?temperature }" },
  },
};
