"""The parts of a multipart form (RFC 7578)."""

from __future__ import annotations

from typing import NamedTuple

from triplewire.broker.errors import MalformedRequest, RequestTooLarge

MAX_FORM_PARTS = 100_000


class FormPart(NamedTuple):
    """The headers of one part, with lowercase names, and its content."""

    headers: dict[str, str]
    content: bytes


def split_form(body: bytes, boundary: str) -> list[FormPart]:
    """Return the parts of a form.

    Raises:
        MalformedRequest: The body is no form with that boundary, or is truncated.
        RequestTooLarge: The form has too many parts.
    """
    from python_multipart import MultipartParser  # few processes read a form
    from python_multipart.exceptions import FormParserError

    parts: list[tuple[list[bytearray], list[bytes]]] = []  # the header lines and the chunks of each

    is_complete = False

    def end_form() -> None:
        nonlocal is_complete
        is_complete = True

    def begin_part() -> None:
        if len(parts) == MAX_FORM_PARTS:
            raise RequestTooLarge(f"the multipart form has more than {MAX_FORM_PARTS} parts")
        parts.append(([], []))

    try:
        parser = MultipartParser(
            boundary,
            {
                "on_part_begin": begin_part,
                "on_header_begin": lambda: parts[-1][0].append(bytearray()),
                "on_header_field": lambda data, start, end: parts[-1][0][-1].extend(data[start:end] + b":"),
                "on_header_value": lambda data, start, end: parts[-1][0][-1].extend(data[start:end]),
                "on_part_data": lambda data, start, end: parts[-1][1].append(data[start:end]),
                "on_end": end_form,
            },
        )
        parser.write(body)
    except (FormParserError, UnicodeError) as error:
        raise MalformedRequest(f"the multipart form is malformed (its lines must end with CR LF): {error}") from error
    if not (boundary and parts):
        raise MalformedRequest("the multipart form has no parts, or its boundary is missing")
    if not is_complete:  # The parser does not check this (RFC 2046, 5.1.1).
        raise MalformedRequest("the multipart form is truncated: its closing boundary is missing")
    return [FormPart(_read_headers(lines), b"".join(chunks)) for lines, chunks in parts]


def _read_headers(lines: list[bytearray]) -> dict[str, str]:
    pairs = [line.decode(errors="replace").partition(":") for line in lines]
    return {name.lower(): value.strip() for name, _, value in pairs}
