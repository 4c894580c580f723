"""Skipping leaves out exactly the invalid statements, or fails."""

from __future__ import annotations

from contextlib import closing, suppress
from random import Random

import pytest
from pyoxigraph import RdfFormat, parse
from support.datasets import canonicalize

from triplewire.broker.rdf_files import RdfFile, RdfFileOpener
from triplewire.broker.rdf_files.skipping import skip_invalid_statements

LANG_STRING = "http://www.w3.org/1999/02/22-rdf-syntax-ns#langString"


def skip(data, format_):
    """Return the quads that remain, and the numbers of the skipped lines."""
    skipped = []
    with closing(RdfFileOpener()) as opener:
        file = RdfFile("a", "http://e/", len(data), lambda: (chunk for chunk in [data]))
        file, format_ = skip_invalid_statements(file, format_, opener, skipped.append)
        return list(file.read_quads(format_)), [statement.line_number for statement in skipped]


def damage(rng, line):
    position = rng.randrange(len(line))
    return line[:position] + rng.choice([b"", b"", b" ", b"]", b'"', b"<", b">", b"\xff", b"\\"]) + line[position + 1 :]


@pytest.mark.parametrize("line_end", [b"\n", b"\r\n"])
@pytest.mark.parametrize("format_", [RdfFormat.N_TRIPLES, RdfFormat.N_QUADS], ids=str)
def test_lines_are_kept_exactly_if_they_are_valid_on_their_own(format_, line_end):
    rng = Random(1)
    lines = [f'_:b{number % 7} <http://e/p> "value {number}"@en .'.encode() for number in range(6000)]
    for number in rng.sample(range(2000), 300) + rng.sample(range(5500, 6000), 30):
        lines[number] = rng.choice([damage(rng, lines[number]), b"<a:s> <a:p> <a:o> <a:g> .", b"", b"# note"])
    expected_quads, expected_numbers = [], []
    for number, line in enumerate(lines, 1):
        try:
            expected_quads += list(parse(line, format_))
        except SyntaxError:
            expected_numbers.append(number)
    assert skip(line_end.join(lines), format_) == (expected_quads, expected_numbers)


def test_trig_keeps_the_neighbors_and_the_graph_of_an_invalid_triple():
    text = """PREFIX : <http://e/>
        :g { _:a :p <http://e/#a]>, 1 ;
                 :q "x"@abcdefghij, "y"@EN, [ :r <b c> ; :r 2 ] .
             :s :p "z"^^<LANG>, "z"^^<c d>, <<( :s :p <e\\u003E f> )>> . }
        <%> { :s :p 3 . }
        _:a :p 4 .""".replace("LANG", LANG_STRING)
    valid = 'PREFIX : <http://e/> :g { _:a :p 1 ; :q "y"@en, [ :r 2 ] } _:a :p 4 .'
    quads, line_numbers = skip(text.encode(), RdfFormat.TRIG)
    assert canonicalize(quads) == canonicalize(parse(valid, RdfFormat.TRIG))
    assert line_numbers == [2, 3, 3, 4, 4, 4, 5]


def test_rdf_xml_keeps_the_neighbors_of_an_invalid_triple():
    text = """<r:RDF xmlns:r="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns="a:">
        <r:Description r:about="a:b c"><p>1</p></r:Description>
        <r:Description r:nodeID="a."><p xml:lang="en_US">2</p>
            <p r:resource="a:o&gt; &lt;a:g"/><q>3</q></r:Description></r:RDF>"""
    quads, line_numbers = skip(text.encode(), RdfFormat.RDF_XML)
    assert canonicalize(quads) == canonicalize(parse('[] <a:q> "3" .', RdfFormat.TURTLE))
    assert line_numbers == [2, 3, 4]


def test_what_json_ld_drops_is_counted():
    text = b"""[{"@id": "a:b c", "a:p": 1},
        {"@context": {"ignored": null}, "@id": "a:s", "a:p": [{"@id": "a:]"}, {"@value": "x", "@language": "en_US"}, 2],
         "ignored": 1, "unmapped": {"@id": "a:t", "a:p": [3, 4]}}]"""
    skipped = []
    file = RdfFile("a", "http://e/", len(text), lambda: (chunk for chunk in [text]))
    file, format_ = skip_invalid_statements(file, RdfFormat.JSON_LD, RdfFileOpener(), skipped.append)
    assert len(list(file.read_quads(format_))) + sum(statement.statement_count for statement in skipped) == 7
    assert any("<unmapped>" in statement.text for statement in skipped)


@pytest.mark.parametrize(
    "text",
    [
        b"<s> <p> 1 2 .",
        b"<s> <p> x:y .",
        b"<s> <p> <a, <b> .",
        b"PREFIX : <a:> :s :p <a .\n:s :p :o .\n:s :p b> .",
        b'<s> <p> "a .\n<s> <p> <o> .\n<s> <p> b" .',
        b'<s> <p> """\xff""" .',
        b"<s> <p> <\xff> .",
    ],
)
def test_error_that_hides_the_end_of_a_turtle_statement_is_fatal(text):
    with pytest.raises(SyntaxError):
        skip(text, RdfFormat.TURTLE)


def test_damage_to_one_turtle_statement_never_affects_another():
    rng = Random(1)
    lines = [f'<a:s{number}> <a:p> "a b"@en, <a:o> ; <a:q> ( 1 ) .'.encode() for number in range(3)]
    intact = {quad for quad in parse(lines[0] + lines[2], RdfFormat.TURTLE) if quad.predicate.value == "a:p"}
    skipped_count = 0
    for _ in range(300):
        with suppress(SyntaxError):
            quads, line_numbers = skip(b"\n".join([lines[0], damage(rng, lines[1]), lines[2]]), RdfFormat.TURTLE)
            assert intact <= set(quads)
            assert set(line_numbers) <= {2}
            assert not line_numbers or len(quads) + len(line_numbers) == 15
            skipped_count += bool(line_numbers)
    assert skipped_count > 10
