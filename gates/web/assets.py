"""The static files of the web interface: JavaScript modules, styles and the vendored editor.

The files are read once and served under a directory named after a hash of all of them. Browsers may therefore cache
them forever. Modules import each other by relative paths, so modules of two versions are never mixed.
"""

from __future__ import annotations

import gzip
import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from importlib.resources.abc import Traversable
from pathlib import PurePosixPath

from triplewire.gates.origins import PAGE_FILES_PATH

from .client_module import build_client_module

JS_CLIENT_URL_PATH = "/triplewire.js"  # Other sites import the JavaScript client, so its path has no hash.
_MEDIA_TYPES_BY_SUFFIX = {
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
    ".txt": "text/plain; charset=utf-8",
}
_BUNDLE_HASH_LENGTH = 16  # 64 bits, enough against accidental collisions


@dataclass(frozen=True, slots=True)
class Asset:
    """A static file with its media type and entity tag."""

    content: bytes
    media_type: str
    etag: str

    @classmethod
    def from_file(cls, name: str, content: bytes) -> Asset:
        """Create an asset, deriving the media type from the file name."""
        return cls(content, _MEDIA_TYPES_BY_SUFFIX[PurePosixPath(name).suffix], compute_etag(content))

    def compress(self) -> bytes:
        """Return the content compressed with gzip."""
        return gzip.compress(self.content, mtime=0)


@dataclass(frozen=True, slots=True)
class AssetBundle:
    """Static files by URL path, all under the versioned directory `base_url_path`."""

    base_url_path: str
    assets_by_url_path: Mapping[str, Asset]


@cache
def load_page_assets() -> AssetBundle:
    """Return the static files of the broker's web interface."""
    # The page shares the description of a dashboard with the command line. Not all browsers can import JSON.
    schema = files("triplewire.clients.dashboards").joinpath("schema.json").read_bytes()
    schema_module = ("dashboards/schema.js", b"export default " + schema)
    client_module = ("triplewire.js", load_javascript_client_asset().content)
    return build_bundle([*_read_static_files(files(__package__).joinpath("page")), schema_module, client_module])


@cache
def load_javascript_client_asset() -> Asset:
    """Return the JavaScript client library that other sites can import."""
    return Asset.from_file(JS_CLIENT_URL_PATH, build_client_module())


def public_paths() -> frozenset[str]:
    """Return the paths that need no token, apart from the OAuth endpoints: the page, its files and /health."""
    return frozenset({"/", "/health", JS_CLIENT_URL_PATH, *load_page_assets().assets_by_url_path})


def build_bundle(named_contents: Iterable[tuple[str, bytes]]) -> AssetBundle:
    """Turn (file name, content) pairs into static assets, under a URL path that contains a hash of all of them."""
    contents_by_name = dict(sorted(named_contents))
    digest = hashlib.sha256()
    for name, content in contents_by_name.items():
        digest.update(f"{name}\0{len(content)}\0".encode() + content)
    base = f"{PAGE_FILES_PATH}/{digest.hexdigest()[:_BUNDLE_HASH_LENGTH]}"
    return AssetBundle(
        base, {f"{base}/{name}": Asset.from_file(name, content) for name, content in contents_by_name.items()}
    )


def bundle_with_shared_assets(shared_names: Iterable[str], package: str, folder: str) -> AssetBundle:
    """Return the static assets for another web page: the files in `folder` of `package`, plus shared files.

    `shared_names` are the files to include from the broker's own web interface.
    """
    page = files(__package__).joinpath("page")
    return build_bundle(
        [
            *_read_static_files(files(package).joinpath(folder)),
            *((name, page.joinpath(name).read_bytes()) for name in shared_names),
        ]
    )


def compute_etag(content: bytes) -> str:
    """Return a strong entity tag for `content` (RFC 9110, 8.8.3)."""
    return f'"{hashlib.sha256(content).hexdigest()[:32]}"'


def etag_matches(tag: str, if_none_match: str) -> bool:
    """Return whether an If-None-Match header lists `tag` (RFC 9110, 13.1.2). The wildcard `*` never matches."""
    return any(part.strip().removeprefix("W/") == tag for part in if_none_match.split(","))


def _read_static_files(folder: Traversable, prefix: str = "") -> Iterator[tuple[str, bytes]]:
    """Yield the relative path and content of each .js, .css, .svg and .txt file in `folder`, except in node_modules."""
    for entry in folder.iterdir():
        name = f"{prefix}{entry.name}"
        if entry.is_dir():
            if entry.name != "node_modules":
                yield from _read_static_files(entry, f"{name}/")
        elif PurePosixPath(name).suffix in _MEDIA_TYPES_BY_SUFFIX:
            yield name, entry.read_bytes()
