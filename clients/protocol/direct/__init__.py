"""The fast path of the HTTP drivers, for a small query or update that goes straight to its server.

httpx needs several times as long for such a request as `http.client` (`blocking.py`) and aiohttp (`asynchronous.py`).
It remains the general path, because only httpx reaches every kind of proxy with our rules for certificates. `routes.py`
decides which requests take the fast path. Neither library retries, follows a redirect or reads a proxy variable here,
and each is imported only for its first request.
"""
