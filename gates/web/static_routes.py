"""Routes for a web page: its HTML, which browsers always revalidate, and its static files, which they cache forever."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from functools import cache, lru_cache
from urllib.parse import quote

from fastapi import APIRouter, HTTPException, Request, Response
from fastapi.responses import HTMLResponse

from .assets import Asset, AssetBundle, compute_etag, etag_matches

_CACHE_FOREVER = "public, max-age=31536000, immutable"


def add_html_page_routes(router: APIRouter, html: str, files: AssetBundle, policy: Callable[[Request], str]) -> None:
    """Add routes for `html` at / and for its static files. `policy` returns the Content-Security-Policy for a request.

    If a reverse proxy announces a path prefix, the page's links include it, so they work without a trailing
    slash too.
    """

    @lru_cache(maxsize=16)
    def render_page(root_path: str) -> tuple[bytes, str]:
        text = html.replace('="page/', f'="{root_path}/page/').replace('data-below=""', f'data-below="{root_path}"')
        page = (text if root_path else html).encode()
        return page, compute_etag(page)

    @router.api_route("/", methods=["GET", "HEAD"], response_class=HTMLResponse)
    async def index(request: Request) -> Response:
        """Serve the page's HTML."""
        page, tag = render_page(quote(request.scope.get("root_path", "")))
        headers = {
            "Content-Security-Policy": policy(request),
            "X-Frame-Options": "DENY",
            "Cache-Control": "no-cache",
            "ETag": tag,
        }
        if etag_matches(tag, request.headers.get("if-none-match", "")):
            return Response(status_code=304, headers=headers)
        return HTMLResponse(page, headers=headers)

    @router.api_route(files.base_url_path + "/{name:path}", methods=["GET", "HEAD"], include_in_schema=False)
    async def serve_page_file(request: Request) -> Response:
        asset = files.assets_by_url_path.get(f"{files.base_url_path}/{request.path_params['name']}")
        if asset is None:
            raise HTTPException(404)
        return await _build_file_response(request, asset, _CACHE_FOREVER)


def add_static_file_route(router: APIRouter, path: str, asset: Asset) -> None:
    """Add a route for one static file, which browsers revalidate on each use."""

    @router.api_route(path, methods=["GET", "HEAD"], include_in_schema=False)
    async def serve_file(request: Request) -> Response:
        return await _build_file_response(request, asset, "no-cache")


def build_security_policy(extra_origin: str = "", image_origins: Iterable[str] = ()) -> str:
    """Return a Content-Security-Policy that allows only the page's files, and requests to it and `extra_origin`.

    Images may also come from `image_origins`. Inline scripts and styles are forbidden, and so is parsing strings as
    markup. 'self' includes WebSockets on the same port (CSP Level 3, "Does url match expression in origin").
    """
    return "; ".join(
        [
            "default-src 'none'",
            "script-src 'self'",
            "style-src 'self'",
            " ".join(["img-src 'self'", *image_origins]),
            f"connect-src 'self'{extra_origin and f' {extra_origin}'}",
            "base-uri 'none'",
            "form-action 'none'",
            "frame-ancestors 'none'",
            "require-trusted-types-for 'script'",
            "trusted-types 'none'",
        ]
    )


async def _build_file_response(request: Request, asset: Asset, cache_control: str) -> Response:
    accepts_gzip = "gzip" in request.headers.get("accept-encoding", "")
    headers = {"Cache-Control": cache_control, "ETag": asset.etag, "Vary": "Accept-Encoding"}
    if accepts_gzip:
        # Each representation has its own entity tag (RFC 9110, 8.8.3.3).
        headers |= {"ETag": f'{asset.etag[:-1]}-gzip"', "Content-Encoding": "gzip"}
    if etag_matches(headers["ETag"], request.headers.get("if-none-match", "")):
        return Response(status_code=304, headers=headers)
    content = await asyncio.to_thread(_compress_once, asset) if accepts_gzip else asset.content
    return Response(content, media_type=asset.media_type, headers=headers)


_compress_once = cache(Asset.compress)
