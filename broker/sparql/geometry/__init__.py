"""GeoSPARQL's functions. Each has the right value, or none.

Theory of operation. Oxigraph computes the frequent calls by itself, such as a point in a polygon. Python gets a call if
Oxigraph has no value, if a guard finds a geometry for which that value can be wrong (`oxigraph.geometries`), or if it
can be wrong for any geometry, as a union can. Python then asks Oxigraph about simpler geometries, or asks Shapely.

A call that cannot be computed has no value, wherever it is written. The geometry is *invalid* if it is malformed or not
on the Earth, and otherwise *unsupported*. A client's request fails if a row of its patterns has an unsupported one
(`sparql.problem_search`). Live queries go on, and /health names the row (`server.geometry_watch`).

| module                                                 | job                                                        |
|--------------------------------------------------------|------------------------------------------------------------|
| `calls`                                                | Translates a call, and is the Python function behind it.   |
| `functions`                                            | The table of the functions.                                |
| `relations`, `measures`, `constructions`, `properties` | Compute them.                                              |
| `literals`, `shapes`, `longitudes`, `units`, `errors`  | Read and align their arguments.                            |
| `engine`                                               | Calls Oxigraph.                                            |
| `contacts`                                             | Finds the cases that only Shapely computes rightly.        |
| `extra`, `planar`, `nearest`                           | Call Shapely, which is in the extra `geo`.                 |
| `problem_patterns`                                     | Writes the patterns that find the rows without a value.    |
| `mistakes`                                             | Finds the constants for which a call never has a value.    |
| `stored`                                               | Scans the geometries in a store of an earlier version.     |
"""
