"""The replacement of secrets with asterisks, for error messages, logs and printed settings."""

from __future__ import annotations

import os
import re
from pathlib import Path

MASK = "***"

_LOGIN_PATTERN = re.compile(
    r"""
    (?<=//) [^/?\#\s<>":\[@]* : (?!\d+[/?\#,]) [^\s<>"@]{0,200} (?:@[^/?\#\s<>"]*)? (?=@)  # even with a raw / or #
    | (?<=//) [^/?\#\s<>":]* : [^/?\#\s<>"]* (?=@)
    | (?: (?<=http://) | (?<=https://) ) [^/?\#\s<>"]+ (?=@)  # a token in place of a user
    """,
    re.VERBOSE,
)
_URL_PATTERN = re.compile(
    r"(?P<scheme>[^/]*//)?(?P<login>[^/?]*@)?(?P<host>[^/?]*/?)(?P<path>[^?]*)(?P<query>.*)", re.DOTALL
)
_QUERY_VALUE_PATTERN = re.compile(r"(?<==)[^&]+|(?<=[?&])[^&=]+(?=&|$)")  # or a parameter without a name


def redact_url_credentials(text: str) -> str:
    """Mask the login of each URL in `text` that has a password or is an HTTP URL."""
    return _LOGIN_PATTERN.sub(MASK, text) if "@" in text else text


def redact_url(url: str, *, with_path: bool = False) -> str:
    """Mask the login and the query's values of a URL, which may be malformed. With `with_path`, also mask its path."""
    match = _URL_PATTERN.fullmatch(redact_url_credentials(url))
    assert match is not None  # every part is optional
    scheme, login, host, path, query = match.groups("")
    path = MASK if path and with_path else path
    return scheme + (login and f"{MASK}@") + host + path + _QUERY_VALUE_PATTERN.sub(MASK, query)


def redact_secret_file_name(name: str) -> str:
    """Mask the name of a file with a secret, unless the file or its folder exists. It may be the secret itself."""
    folder = Path(name).parent
    return name if not name or os.path.lexists(name) or (folder.name and os.path.lexists(folder)) else MASK


def describe_unreadable_secret(setting: str, name: str, error: OSError | ValueError) -> str:
    """Explain why the file with a secret cannot be used. The text of `error` may have the name, and is left out."""
    reason = error.strerror if isinstance(error, OSError) else "its content has the wrong encoding"
    shown_name = redact_secret_file_name(name)
    hint = "; expected the name of a file, not the secret itself" if shown_name == MASK else ""
    return f"{setting} = {shown_name!r}: {reason}{hint}"
