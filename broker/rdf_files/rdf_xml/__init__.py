"""Reading RDF/XML, with expat as the only authority on what the XML says.

Oxigraph's XML parser departs from XML. It takes entities from comments, expands them without a limit, and accepts a
file that is cut off. So it never sees the original. expat reads the document (`xml_input.py`), and its events are
written again as a stream of nothing but elements, attributes and text (`rewriter.py`). Oxigraph turns those into
triples. The constructs of RDF/XML that it misreads are replaced by equivalent ones on the way (`tags.py`,
`xml_literal.py`).
"""

from .reader import RdfXmlReader, open_rdf_xml
from .xml_input import XmlLimitExceeded

__all__ = ["RdfXmlReader", "XmlLimitExceeded", "open_rdf_xml"]
