"""The broker reads the same graph as rdflib from RDF/XML, however the XML is spelled."""

from __future__ import annotations

import random
from xml.sax.saxutils import escape

import pytest
import rdflib
from rdflib.compare import isomorphic
from support.examples import examples

RDF = "http://www.w3.org/1999/02/22-rdf-syntax-ns#"
SITE = "http://example.org/"
TEXTS = ["", " ", "Küche 5 €", "a < b && c > \"d\" 'e'", "one\ntwo\tthree\r\n", "]]>", "100 %(s)s", "știi 😀", "&site;"]
LANGUAGES = ["", "", "en", "de-at"]
XML_LITERALS = [
    "",
    "a &amp; b",
    '<b class="x">bold</b> text',
    '<e:i e:a="1"><e:j></e:j></e:i>',
    '<p xmlns="urn:h">p</p>',
]
ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-32", "iso-8859-1", "windows-1252", "shift_jis", "koi8-r"]
PROPERTY_KINDS = ["text", "text", "typed", "link", "XML", "node", "list", "attributes"]


class Speller:
    """A writer of the graph for one seed, in the spelling for another."""

    def __init__(self, graph_seed, spelling_seed):
        self.graph = random.Random(graph_seed)
        self.random = random.Random(spelling_seed)
        self.choose = self.random.choice
        self.declarations = []

    def write_document(self):
        language = self.choose(LANGUAGES)
        attributes = self.write_attributes({"xmlns:rdf": RDF, "xmlns:e": SITE, "xml:base": SITE, "xml:lang": language})
        nodes = "".join(self.write_node(f"s{number}", language, 2) + self.write_noise() for number in range(3))
        self.random.shuffle(self.declarations)
        doctype = f"<!DOCTYPE rdf:RDF [{''.join(self.declarations)}]>"
        return f"{doctype}{self.write_noise()}<rdf:RDF{attributes}>{nodes}</rdf:RDF>"

    def write_noise(self):
        return self.choose(["", "", '<!-- <!ENTITY n0 "wrong"> <e:p> -->', "<?note <e:p> ?>"])

    def maybe_declare(self, markup):
        """Return the markup, or a reference to a new entity for it."""
        if self.random.random() > 0.2:
            return markup
        name = f"n{len(self.declarations)}"
        quote = self.choose("\"'")
        value = markup.replace("&", "&#38;") if "CDATA" in markup else markup.replace("&#", "&#38;#")
        value = value.replace("%", "&#37;").replace(quote, f"&#{ord(quote)};")
        wrong = f'<!ENTITY {name} "wrong">'
        after = self.choose(["", wrong, f"<!-- {wrong} -->", f"<?note {wrong} ?>"])
        self.declarations.append(f"<!ENTITY {name} {quote}{value}{quote}>{after}")
        return self.maybe_declare(f"&{name};")

    def write_value(self, text):
        cut = self.random.randint(0, len(text))
        references = {character: f"&#{ord(character)};" for character in "\"'\n\r\t"}
        return "".join(self.maybe_declare(escape(part, references)) for part in (text[:cut], text[cut:]))

    def write_text(self, text):
        cut = self.random.randint(0, len(text))
        start, rest = text[:cut], text[cut:]
        if start.isascii() and "]]>" not in start and "\r" not in start and self.choose([True, False]):
            return f"<![CDATA[{start}]]>{self.write_noise()}{self.write_value(rest)}"
        return self.write_value(start) + self.write_noise() + self.write_value(rest)

    def write_attributes(self, attributes):
        parts = []
        for name, value in self.random.sample(list(attributes.items()), len(attributes)):
            quote = self.choose("\"'")
            parts.append(self.choose([" ", "\r\n  "]) + f"{name}={quote}{self.write_value(value)}{quote}")
        return "".join(parts)

    def write_element(self, name, attributes, content=""):
        if name.startswith("e:") and "rdf:parseType" not in attributes and not content and self.choose([True, False]):
            name = name.removeprefix("e:")
            attributes = {**attributes, "xmlns": SITE}
        end = "/>" if not content and self.choose([True, False]) else f">{content}</{name}>"
        return self.maybe_declare(f"<{name}{self.write_attributes(attributes)}{end}")

    def write_iri(self, name):
        return self.choose([name, SITE + name])

    def write_node(self, name, inherited_language, depth):
        attributes = {"rdf:about": self.write_iri(name)} if name else {}
        label, label_language = self.graph.choice(TEXTS), self.graph.choice(LANGUAGES)
        language = self.choose([inherited_language, label_language, self.choose(LANGUAGES)])
        if language != inherited_language:
            attributes["xml:lang"] = language
        content = self.write_properties(language, depth)
        if language == label_language:
            attributes["e:label"] = label
        else:
            content += self.write_element("e:label", {"xml:lang": label_language}, self.write_text(label))
        return self.write_element("rdf:Description", attributes, content)

    def write_properties(self, language, depth):
        kinds = self.graph.sample(PROPERTY_KINDS, 4 if depth else 0)
        return "".join(
            self.write_element(f"e:p{number}", *self.write_object(kind, language, depth - 1)) + self.choose(["", "\n"])
            for number, kind in enumerate(kinds)
        )

    def write_object(self, kind, inherited_language, depth):
        """Return the attributes and the content of a property element."""
        text, language = self.graph.choice(TEXTS), self.graph.choice(LANGUAGES)
        own_language = {} if language == inherited_language else {"xml:lang": language}
        if kind == "text":
            return own_language, self.write_text(text)
        if kind == "typed":
            return {"rdf:datatype": f"{SITE}type"}, self.write_text(text)
        if kind == "link":
            return {"rdf:resource": self.write_iri("s0?a=1&b=%20")}, ""
        if kind == "XML":
            parse_type = self.choose(["Literal", "literal", "Statements"])
            return {"rdf:parseType": parse_type}, self.maybe_declare(self.graph.choice(XML_LITERALS))
        if kind == "list":
            return {"rdf:parseType": "Collection"}, self.write_node("", inherited_language, 0)
        if kind == "attributes":
            return own_language | self.graph.choice([{"e:label": text}, {"rdf:type": f"{SITE}Pump"}]), ""
        content = self.write_properties(language, depth)
        if self.choose([True, False]):
            return own_language | {"rdf:parseType": "Resource"}, content
        return own_language, self.write_element("rdf:Description", {}, content)

    def encode(self, text):
        """Return the bytes of a document, and their media type."""
        encoding = self.choose(ENCODINGS)
        declared, parameter = self.choose([(encoding, ""), ("ISO-8859-2", f"; charset={encoding}")])
        data = f'<?xml version="1.0" encoding="{declared}"?>\n{text}'.encode(encoding, "xmlcharrefreplace")
        return data, f"application/rdf+xml{parameter}"


@pytest.mark.parametrize("graph_seed", range(3))
def test_every_spelling_gives_the_graph_that_rdflib_reads(sparql, graph_seed):
    url = "/rdf-graph-store?graph=urn:spellings"
    first = None
    for spelling_seed in range(examples(200)):
        speller = Speller(graph_seed, spelling_seed)
        text = speller.write_document()
        data, media_type = speller.encode(text)
        response = sparql.http.put(url, content=data, headers={"Content-Type": media_type})
        assert response.is_success, (response.text, text)

        stored = sparql.http.get(url, headers={"Accept": "application/n-triples"}).content
        graph = rdflib.Graph().parse(data=stored, format="nt")
        first = first or graph
        assert isomorphic(graph, rdflib.Graph().parse(data=text, format="xml")), text
        assert isomorphic(graph, first), text
