r"""The regular expressions of REGEX, REPLACE and `sh:pattern`.

The standards prescribe XPath's syntax (Functions and Operators 3.1, 5.6.1). Oxigraph reads that of Rust's `regex`
library, in which some of the same texts mean something else. Oxigraph also compiles a pattern for each query, or for
each solution if the pattern is not a constant, and finds one as short as `\w{1,20}` too large.

| module      | job                                                                                          |
|-------------|----------------------------------------------------------------------------------------------|
| `syntax`    | Reads a pattern into tokens in Rust's syntax. It alone decides what a pattern means.         |
| `blocks`    | Lists Unicode's blocks, for `\p{IsBasicLatin}`.                                              |
| `oxigraph`  | Lets Oxigraph match a translated pattern, or list the members of a character class.          |
| `structure` | Writes the tokens as a template for RE2, and estimates the cost of a match.                  |
| `pattern`   | Compiles a pattern once, and matches texts in linear time.                                   |
| `process`   | Matches a long text in a process that can be stopped.                                        |

`workarounds.regex` leaves the translations in queries to Oxigraph where that is cheaper. `pattern` matches all others,
and `sh:pattern`. The differences from XPath that remain are in `docs/reference/sparql.md`.
"""
