"""Uploads that are larger than they look: compressed files in forms, and the entities of RDF/XML."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import resource
import sys
import tracemalloc
import zipfile

import psutil
import pytest
from support.sparql import Sparql

from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.rdf_files.uploads import UploadUnpacker

URL = "/rdf-graph-store?default"
MAX_BYTES = 1_000_000
TURTLE = b'@prefix e: <e:> . e:s e:p "1" .\n'
ROOT = '<e:A xmlns:e="e:" xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" rdf:about="e:s" {}>{}</e:A>'
XML = ROOT.format('e:p="1"', "").encode()
LEVELS = '<!ENTITY l0 "ha">' + "".join(f'<!ENTITY l{n} "{f"&l{n - 1};" * 10}">' for n in range(1, 11))


@pytest.fixture(scope="module")
def capped(broker_with):
    """A client of a broker that has little memory to spare."""
    broker = broker_with(f"limits.body_bytes={MAX_BYTES}")
    if sys.platform == "linux":
        process = psutil.Process(broker.process.pid)
        process.rlimit(resource.RLIMIT_DATA, (process.memory_info().data + (500 << 20),) * 2)
    with Sparql(broker.http) as client:
        yield client


def pack(method=zipfile.ZIP_DEFLATED, **members):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", method) as archive:
        for extension, data in members.items():
            archive.writestr(f"a.{extension}", data)
    return file.getvalue()


@pytest.mark.parametrize(
    ("name", "data", "media_type"),
    [
        ("a.owl", XML, "application/octet-stream"),
        ("a.owl", TURTLE, "application/rdf+xml"),
        ("a.ttl.gz", gzip.compress(TURTLE), "application/gzip"),
        ("a.ttl.gz", gzip.compress(TURTLE), "text/turtle"),
        ("a.owl.bz2", bz2.compress(XML), "application/x-bzip2"),
        ("download", lzma.compress(TURTLE), "application/octet-stream"),
        ("a.zip", pack(owl=XML, md=b"Read me"), "application/zip"),
        ("a.zip", pack(zipfile.ZIP_BZIP2, ttl=TURTLE), "application/zip"),
        ("a.zip", pack(zipfile.ZIP_LZMA, ttl=TURTLE, nt=b""), "application/zip"),
    ],
    ids=range(9),
)
def test_form_accepts_the_files_of_the_load_command(capped, name, data, media_type):
    assert capped.http.put(URL, files={"file": (name, data, media_type)}).is_success
    assert capped.ask('ASK { <e:s> <e:p> "1" }')
    capped.update("DROP ALL")


HALF = TURTLE + b" " * (MAX_BYTES // 2)


@pytest.mark.parametrize(
    ("files", "status"),
    [
        ([("a.ttl.gz", gzip.compress(HALF))] * 2, 413),
        ([("a.zip", pack(ttl=HALF, trig=HALF))], 413),
        ([("a.zip", pack(ttl=bz2.compress(TURTLE) + bytes(MAX_BYTES)))], 413),
        ([("a.ttl", TURTLE), ("b.ttl.gz", gzip.compress(TURTLE)[:-4])], 400),
        ([("a.ttl", TURTLE), ("b.png", b"\x89PNG")], 415),
    ],
)
def test_form_that_is_too_large_or_unreadable_changes_nothing(capped, files, status):
    assert capped.http.post(URL, files=[("file", file) for file in files]).status_code == status
    assert not capped.ask("ASK { ?s ?p ?o }")


@pytest.mark.slow
def test_unpacked_files_count_among_the_bodies_of_all_requests(broker_with):
    with Sparql(broker_with(f"limits.bodies_bytes={len(HALF) // 2}").http) as client:
        assert client.http.post(URL, files={"file": ("a.ttl.gz", gzip.compress(HALF))}).status_code == 429
        assert client.http.post(URL, files={"file": ("a.ttl.gz", gzip.compress(TURTLE))}).is_success


@pytest.mark.parametrize("method", [zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA])
def test_zip_member_is_not_unpacked_beyond_the_limit(method):
    data = pack(method, ttl=bytes(24 << 20))
    tracemalloc.start()
    try:
        with pytest.raises(RequestTooLarge):
            list(UploadUnpacker(MAX_BYTES).unpack(data, "a.zip", None))
        assert tracemalloc.get_traced_memory()[1] < 16 << 20  # LZMA's dictionary has 8 MB
    finally:
        tracemalloc.stop()


def put_xml(client, declarations, attributes="", content=""):
    text = f"<!DOCTYPE e:A [{declarations}]>{ROOT.format(attributes, content)}"
    return client.http.put(URL, content=text, headers={"Content-Type": "application/rdf+xml"})


@pytest.mark.parametrize(
    "parts",
    [
        (LEVELS, "", "<e:p>&l10;</e:p>"),
        (LEVELS, 'e:p="&l10;"'),
        (LEVELS.replace("&", "&#38;"), 'e:p="&l10;"'),
        (f'{LEVELS}<!ATTLIST e:A e:p CDATA "&l10;">',),
        (f"<!-- {LEVELS} -->", 'e:p="&l10;"'),
        (f"<!ENTITY % p '{LEVELS}'> %p;", 'e:p="&l10;"'),
    ],
    ids=["text", "attribute", "character references", "default", "comment", "parameter entity"],
)
def test_ten_levels_of_entities_are_refused(capped, parts):
    assert put_xml(capped, *parts).status_code == 400
    assert not capped.ask("ASK { ?s ?p ?o }")


@pytest.mark.parametrize(
    "place", ["<!-- {} -->", "<?note {} ?>", "<!NOTATION n SYSTEM '{}'>", "<!ENTITY % unused '{}'>"]
)
def test_ten_levels_of_hidden_entities_have_no_effect(capped, place):
    assert put_xml(capped, '<!ENTITY l10 "1">' + place.format(LEVELS), 'e:p="&l10;"').is_success
    assert capped.rows("SELECT ?o { ?s <e:p> ?o }") == [{"o": "1"}]
    capped.update("DROP ALL")
