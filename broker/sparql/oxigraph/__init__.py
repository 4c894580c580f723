"""The border of Oxigraph, across which every literal keeps its datatype and every number has a value.

Theory of operation. Oxigraph holds a number or a time either as a value or as a text. That fails two kinds of literals:

- It turns a *derived* literal, such as an `xsd:int` or an `xsd:dateTimeStamp`, into a value and forgets the datatype.
  So it gets such a literal *wrapped*, with a reserved prefix before the datatype's IRI, and holds it as a text.
- It holds a *long* number, which has more digits than its values have, as a text. That needs no wrapping.

Oxigraph cannot compute with a text. So each operand that may be such a literal is replaced by an expression for its
value. Patterns, joins, DISTINCT and GROUP BY compare terms, and need no change.

`OxigraphStore` does all that, and has the methods of `pyoxigraph.Store`. Only Oxigraph and its files ever have a
wrapped literal: the rest of the code, the journal and the clients see the literal as it was written. A datatype that
begins with the reserved prefix is wrapped too, so nothing that a user writes can be taken for a wrapped literal.

A store remembers which of the two kinds it has ever held, and a query is rewritten only for the kinds that the store or
the query has. So other datasets cost what they do in Oxigraph. In the same way, it remembers two kinds of geometries
for which Oxigraph's spatial functions can be wrong, so that only a dataset with those pays for testing each argument.

| module        | job                                                              |
|---------------|------------------------------------------------------------------|
| `store`       | The store.                                                       |
| `literals`    | Wrapping and unwrapping terms.                                   |
| `geometries`  | Recognizing those geometries.                                    |
| `texts`       | Wrapping the constants of SPARQL, and scanning RDF documents.    |
| `markers`     | The markers that a translation puts around such operands.        |
| `expressions` | The recipes that replace those markers.                          |
| `functions`   | The Python functions that the recipes call.                      |
| `results`     | Unwrapping the results of queries, as terms and as serializations. |

If Oxigraph learns to keep these literals, `pyoxigraph.Store` can replace this package. An on-disk store that has a
wrapped literal must then be rebuilt from its snapshot and journal.
"""
