"""The values of GeoSPARQL's functions that Oxigraph lacks. `workarounds.geometries` calls `functions` for them.

| module      | job                                                                              |
|-------------|----------------------------------------------------------------------------------|
| `literals`  | Converts geometries from EPSG:4326 and back, and recognizes unsupported ones.    |
| `functions` | Computes a call for which Oxigraph has no value, or says why that is impossible. |
| `nearest`   | Finds the nearest points of two geometries. Needs the extra `geo`.               |
"""
