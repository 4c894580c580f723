// The filters of a query as removable chips, so that results without an editor do not look complete when they are not.

import { DATA_GRAPH_TEST } from "../rdf/derived_graphs.js";
import { tokenize, upperText } from "../rdf/tokenizer.js";
import { el } from "../ui/dom.js";
import { iconButton } from "../ui/icons.js";

/** Create the row of chips for a QueryResults. `runText` gets the query without a filter that the user removes. */
export function createFilterChips(results, runText) {
  const element = el("div", { class: "tools filter-chips" });
  results.addEventListener("reset", () => {
    const { sparql } = results;
    // The page's own filter for the user's graphs hides none of the user's data.
    const filters = findFilters(sparql).filter(({ condition }) => condition !== DATA_GRAPH_TEST);
    element.replaceChildren(
      ...filters.map(({ start, end, condition }) =>
        el(
          "span",
          { class: "badge" },
          el("code", { title: condition }, condition),
          iconButton("X", `Remove the filter ${condition}`, () => runText(sparql.slice(0, start) + sparql.slice(end))),
        ),
      ),
    );
  });
  return element;
}

/** Return { start, end, condition } for each FILTER(...) in the outermost group, including a dot that follows it. */
function findFilters(sparql) {
  const tokens = tokenize(sparql);
  const filters = [];
  const openBrackets = []; // indexes of tokens
  tokens.forEach(({ text, start, end }, index) => {
    if (text === "{" || text === "(") openBrackets.push(index);
    if (text !== "}" && text !== ")") return;
    const opening = openBrackets.pop();
    if (openBrackets.length !== 1 || upperText(tokens[opening - 1]) !== "FILTER") return;
    const [previous, next] = [tokens[opening - 2], tokens[index + 1]];
    const isSeparated = /^[.{}]$/.test(previous.text);
    // A filter between two triple patterns may be their only separator, and can then not simply be cut out.
    if (!isSeparated && !/^([.}]|FILTER)$/.test(upperText(next))) return;
    const takesDot = isSeparated && next?.text === ".";
    filters.push({
      start: tokens[opening - 1].start,
      end: takesDot ? next.end : end,
      condition: sparql.slice(tokens[opening].end, start),
    });
  });
  return filters;
}
