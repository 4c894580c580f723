// The reasons why a triple pattern has no matches. Each check returns a finding, { title, text, fixes }, or null.
// A finding that explains why the data lacks an IRI also has that IRI as its `name`.

import { explainMissingName } from "./near_names.js";
import { RDF_TYPE, inGraphOf, isIri, termTexts } from "./probe.js";
import { createFix, excerpt, listTerms, spellTerm } from "./query_text.js";

export const MAX_EXAMPLES = 3;
const LITERAL_RULE = "A literal matches only if its datatype, language tag and case are the same.";
const rdfs = name => `<http://www.w3.org/2000/01/rdf-schema#${name}>`;
const owl = name => `<http://www.w3.org/2002/07/owl#${name}>`;
const eitherWay = iri => `(${iri}|^${iri})`;

/** Return the finding for a triple pattern that has no matches by itself, given the result of `findMissingNames`. */
export async function explainEmptyPattern(probe, step, missingNames) {
  const checkNames = () => {
    const isInStep = ({ text, role }) =>
      (role === "property" ? step.predicates : [step.terms[0], step.terms[2]]).some(term => term.text === text);
    const name = missingNames.find(isInStep);
    return name ? explainMissingName(probe, name) : null;
  };
  for (const check of [checkGraphs, checkInference, checkNames, checkLiteral, checkDirection]) {
    const finding = await check(probe, step);
    if (finding) return finding;
  }
  const [subject, predicate] = termTexts(step);
  const values = await probe.values("_value", inGraphOf(step, `${subject} ${predicate} ?_value`), MAX_EXAMPLES);
  return {
    title: `Nothing matches ${step.label}`,
    text: values?.length
      ? `The property has other values, such as ${listTerms(probe.sparql, values)}.`
      : "No triple combines these terms.",
  };
}

async function checkGraphs(probe, step) {
  const { sparql, outline } = probe;
  const triple = termTexts(step).join(" ");
  if ((step.graph || outline.dataset) && (await probe.matches(triple, ""))) {
    return {
      title: "The data is in the default graph",
      text: `${outline.dataset ? "FROM" : "GRAPH"} restricts the query to named graphs.`,
      fixes: outline.dataset ? [] : [createFix("Search the default graph", sparql, step.graph.span, "")],
    };
  }
  const inNamedGraph = `GRAPH ?_graph { ${triple} }`;
  const graphs = await probe.values("_graph", inNamedGraph, MAX_EXAMPLES, "");
  if (!graphs?.length) return null;
  const title = `The data is in ${step.graph ? "another" : "a"} named graph`;
  const location = `There are matches in ${listTerms(sparql, graphs)}`;
  if (outline.dataset) return { title, text: `${location}, but the FROM clauses hide them from this pattern.` };
  if (step.graph) {
    const names = graphs.filter(graph => graph.type === "uri").map(graph => spellTerm(sparql, graph));
    return {
      title,
      text: `${location}.`,
      fixes: names.map(name => createFix(`Use ${name}`, sparql, step.graph.span, `GRAPH ${name} `)),
    };
  }
  let variable = "graph";
  while (new RegExp(`[?$]${variable}\\b`).test(sparql)) variable += "_";
  const body = excerpt(sparql, { span: outline.where_span });
  const isInOneGraph = await probe.matches(
    `GRAPH ?${variable} { ${outline.steps.findLast(({ kind }) => kind !== "filter").so_far} }`,
  );
  return {
    title,
    text: `${location}, but the query reads only the default graph. Put the patterns that have no matches inside GRAPH ?${variable} { … }.`,
    fixes: isInOneGraph
      ? [createFix("Search named graphs", sparql, outline.where_span, ` GRAPH ?${variable} {${body}} `)]
      : [],
  };
}

/** Check whether the schema implies matches of a triple pattern that join with the pattern `context`. */
export async function checkInference(probe, step, context = "") {
  const [s, p, o] = termTexts(step);
  if (!isIri(p)) return null;
  const subclass = rdfs("subClassOf");
  const written = excerpt(probe.sparql, step.predicates[0]);
  const spell = iri => spellTerm(probe.sparql, { type: "uri", value: iri.slice(1, -1) });
  // [what the data has, the pattern that finds it as ?_via, a path that matches without inference]
  const rules =
    p === RDF_TYPE
      ? [
          ["instances of a subclass", `?_via ${subclass}+ ${o} . ${s} a ?_via`, () => `${written}/${spell(subclass)}*`],
          [
            "instances of an equivalent class",
            `?_via (${subclass}|${eitherWay(owl("equivalentClass"))})+ ${o} . ${s} a ?_via`,
          ],
          ["a property with this domain", `?_via ${rdfs("domain")}/${subclass}* ${o} . ${s} ?_via ?_other`],
          [
            "a property with this range",
            `?_via ${rdfs("range")}/${subclass}* ${o} . ?_other ?_via ${s} FILTER(!isLiteral(${s}))`,
          ],
        ]
      : [
          [
            "a subproperty",
            `?_via (${rdfs("subPropertyOf")}|${eitherWay(owl("equivalentProperty"))})+ ${p} . ${s} ?_via ${o}`,
            via => `(${written}|${via})`,
          ],
          [
            "the inverse property",
            `?_via ${eitherWay(owl("inverseOf"))} ${p} . ${o} ?_via ${s}`,
            via => `(${written}|^${via})`,
          ],
          [
            "the other direction of a symmetric property",
            `${p} a ${owl("SymmetricProperty")} . ${o} ${p} ${s} BIND(${p} AS ?_via)`,
            eitherWay,
          ],
          [
            "a chain of a transitive property",
            `${p} a ${owl("TransitiveProperty")} . ${s} ${p}+ ${o} BIND(${p} AS ?_via)`,
            via => `${via}+`,
          ],
        ];
  for (const [description, pattern, buildPath] of rules) {
    const [via] =
      (await probe.values("_via", `{ ${context} } ${inGraphOf(step, pattern)} FILTER(isIRI(?_via))`, 1)) ?? [];
    if (!via) continue;
    const name = spellTerm(probe.sparql, via);
    return {
      name: p,
      title: `${step.label} needs inference`,
      text:
        `The data has ${description}: ${name}. To infer the missing triples in the embedded store, set ` +
        'inference.rules = ["rdfs-plus"] and sparql.union_default_graph = false.' +
        (step.graph || probe.outline.dataset ? " A named graph must also be listed in inference.graphs." : ""),
      fixes: [
        buildPath && createFix("Use a property path instead", probe.sparql, step.predicates[0].span, buildPath(name)),
      ],
    };
  }
  return null;
}

async function checkLiteral(probe, step) {
  const [subject, predicate, object] = termTexts(step);
  if (/^[?<]/.test(object)) return null;
  const values = await probe.values(
    "_value",
    `${inGraphOf(step, `${subject} ${predicate} ?_value`)}
    FILTER(LCASE(STR(?_value)) = LCASE(STR(${object})) || ?_value = ${object})`,
    MAX_EXAMPLES,
  );
  if (!values?.length) return null;
  return {
    title: `The data has ${listTerms(probe.sparql, values)}, not ${excerpt(probe.sparql, step.terms[2])}`,
    text: LITERAL_RULE,
    fixes: values
      .map(value => spellTerm(probe.sparql, value))
      .map(text => createFix(`Use ${text}`, probe.sparql, step.terms[2].span, text)),
  };
}

/** Check whether a triple pattern would join with the pattern `context` if literals matched by their text. */
export async function checkJoinedLiteral(probe, step, context, sharedVariables) {
  const [subject, predicate, object] = termTexts(step);
  if (!sharedVariables.includes(object.slice(1))) return null;
  const [row] =
    (await probe.select(
      `${object} ?_value`,
      `{ { ${context} } FILTER(isLiteral(${object})) BIND(STR(${object}) AS ?_text) }
      { ${inGraphOf(step, `${subject} ${predicate} ?_value`)} BIND(STR(?_value) AS ?_text) }`,
      1,
    )) ?? [];
  if (!row) return null;
  const [expected, found] = [row[object.slice(1)], row._value].map(term => listTerms(probe.sparql, [term]));
  return {
    title: `${step.label} has ${found}, not ${expected}`,
    text: `${LITERAL_RULE} To compare values, use two variables and a FILTER with =.`,
  };
}

/** Check whether a triple pattern would join with the pattern `context` if its subject and object were swapped. */
export async function checkDirection(probe, step, context = "") {
  const [subject, predicate, object] = termTexts(step);
  if (
    !isIri(predicate) ||
    !(await probe.matches(`{ ${context} } ${inGraphOf(step, `${object} ${predicate} ${subject}`)}`))
  )
    return null;
  const written = excerpt(probe.sparql, step.predicates[0]);
  return {
    title: `${written} points the other way`,
    text: `${step.label} matches if its subject and object are swapped.`,
    fixes: [createFix(`Use ^${written}`, probe.sparql, step.predicates[0].span, `^${written}`)],
  };
}
