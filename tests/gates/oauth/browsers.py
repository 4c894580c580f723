"""The requests of a browser and of the owner to a `SecuredBroker`."""

from __future__ import annotations

INSERT = "INSERT DATA { <urn:a> <urn:p> 1 }"


class Browser:
    """An HTTP client with its own cookies."""

    def __init__(self, secured, cookies=None):
        self.secured = secured
        self.cookies = dict(cookies or {})

    def post(self, action, headers=None, **fields):
        headers = {
            "Content-Type": "application/x-www-form-urlencoded",
            "Cookie": "; ".join(f"{name}={value}" for name, value in self.cookies.items()) or "other=1",
            **(headers or {}),
        }
        response = self.secured.http.post(f"/oauth/session/{action}", data=fields, headers=headers)
        self.cookies |= dict(response.cookies)
        self.secured.tokens += response.cookies.values()  # must not be logged
        return response

    def accept(self, link):
        return self.post("start", invitation=link.rpartition("=")[2])


def bearer(response):
    return {"Authorization": f"Bearer {response.json()['access_token']}"}


def query(secured, headers, text="ASK {}"):
    return secured.http.post("/query", data={"query": text}, headers=headers)


def revoke(secured, name):
    return secured.http.delete("/oauth/invitations", params={"name": name}, headers=secured.owner_headers())
