"""Authentication and authorization: clients and their secrets, tokens and signing keys, and permissions.

A token becomes an `Access`, which has a `Scope` for each operation and `Rights` on graphs (`broker/rights.py`). The
rights travel inside the requests, so that no code path can forget them: a `Query` has its readable graphs, and an
`Update` its sender's rights. In a mounted broker, the host application can grant an `Access` in place of a token
(`gates/http/admission.py`). The graph `"self"` is a placeholder until the caller is known (callers.py). Clients with
different rights share no SPU, except that users with their own graphs share a plan in which the readable graphs are a
parameter (`spu/dataflow/own_graphs.py`).

A client stores its secret under the address at which it has registered. It uses that secret at another address only if
the user has listed both, or if the server there signs its address with a key that the client got from the first broker
(`broker/wire/address_proof.py`, `clients/auth/logins.py`).

An invited person is stored as a registered client (invitations.py), so revocations and the cluster need no other code
for people. A browser's session is a signed cookie, which only `gates/oauth/sessions.py` accepts, and exchanges for
tokens. A running broker writes a key with all rights to `owner.json`, where commands with `--data` find it
(`broker/runtime/owner_file.py`).
"""
