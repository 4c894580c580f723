"""Everything that reads SPARQL text.

    text --lexer--> tokens --guard--> (within limits) --parser--> tree --translation--> text for Oxigraph
                                                                    `--> analysis of subscriptions, update planning

There is one lexer (`lexer`), one reader of declarations (`prologue`) and one parser (`parser`), which decides what is
valid and explains what is not (`diagnosis`). Oxigraph never sees a client's own spelling of a query or a WHERE clause:
`translation` writes the tree out in one normal spelling, and applies the `workarounds` for Oxigraph's faults.
`expressions` has the table of functions, and evaluates expressions over rows that are in memory.

Applications send the same text again and again with other constants, so results are cached by the text's *shape*
(`shapes`). A text whose shape is not fully recognized is parsed on its own.

`guard` and `network_access` work on tokens instead of the tree. The guard must run before the recursive parser, and
both also protect remote endpoints, whose dialects the parser does not know.

`top_rows` and `graph_scans` speed up queries on large data, by choices that they make when the evaluation starts.

`mistakes` finds what is probably wrong in a text that Oxigraph would accept.

A translation may call Python functions. So it is evaluated with `run_translated_query`, and never sent to a remote
store.
"""
