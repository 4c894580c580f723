r"""The regular expressions of REGEX, REPLACE and `sh:pattern`.

The standards prescribe XPath's syntax (Functions and Operators 3.1, 5.6.1). Oxigraph uses the syntax of Rust's `regex`
library, in which some patterns have a different meaning. Oxigraph also compiles a pattern for each query, or for each
solution if the pattern is not a constant, and rejects one as short as `\w{1,20}` as too large.

| module      | job                                                                                          |
|-------------|----------------------------------------------------------------------------------------------|
| `calls`     | Finds the pattern and the flags among the arguments of REGEX and REPLACE.                    |
| `syntax`    | Reads a pattern into tokens in Rust's syntax. It alone decides what a pattern means.         |
| `blocks`    | Lists Unicode's blocks, for `\p{IsBasicLatin}`.                                              |
| `oxigraph`  | Lets Oxigraph match a translated pattern, or list the members of a character class.          |
| `structure` | Writes the tokens as a template for RE2, and estimates the cost of a match.                  |
| `engines`   | Compiles a template with RE2, or with a substitute if RE2 is not installed.                  |
| `pattern`   | Compiles a pattern once, and matches texts in linear time.                                   |
| `process`   | Matches a long text in a process that can be stopped.                                        |

`workarounds.regex` lets Oxigraph match a query's translated patterns where that is cheaper. `pattern` matches all the
others, and every `sh:pattern`. The remaining differences from XPath are in `docs/reference/sparql.md`.
"""
