"""The IRIs of callers."""

from __future__ import annotations

from dataclasses import replace

from pyoxigraph import NamedNode

from triplewire.broker.config import Config, build_section
from triplewire.broker.rights import NO_RIGHTS, OWNER_CLIENT_ID, UNRESTRICTED_ACCESS, Access, qualify_client_id
from triplewire.gates.http.admission import Grant
from triplewire.gates.named_updates.callers import CallerNames

BROKER, PROVIDER, FOLLOWER = "https://broker.example", "https://id.example", "https://follower.example"


def create_names(leader="", **security):
    return CallerNames(build_section(Config, {"security": security, "follow": {"url": leader}}))


def test_no_two_users_have_the_same_iri():
    leader = create_names(provider=PROVIDER, directory="security")
    only_provider = create_names(provider="https://other.example")
    follower = create_names(BROKER, provider=BROKER, issuer=FOLLOWER)
    iris = [leader.find_iri(UNRESTRICTED_ACCESS), leader.find_iri(Access(OWNER_CLIENT_ID))]
    for name in ("ann", "Ann", "owner", "ann%40x", "ann@x", "person:ann", f"ann@{PROVIDER}", "ä <>"):
        iris += [
            leader.find_iri(Access(name, issuer=BROKER)),
            leader.find_iri(Access(name, issuer=BROKER, is_invited=True)),
            leader.find_iri(Grant(name).access),
            follower.find_iri(Access(qualify_client_id(name, FOLLOWER), issuer=FOLLOWER)),
        ]
    for name in ("ann", qualify_client_id("ann", PROVIDER), OWNER_CLIENT_ID, Grant("ann").access.client_id):
        iris += [
            leader.find_iri(Access(qualify_client_id(name, PROVIDER), issuer=PROVIDER)),
            only_provider.find_iri(Access(name, issuer="https://other.example")),
        ]
    assert len(set(map(NamedNode, iris))) == len(iris)


def test_client_of_the_leader_has_the_same_iri_at_a_follower():
    access = Access("ann", issuer=BROKER)
    iri = "urn:triplewire:user:client:ann"
    assert create_names().find_iri(access) == create_names(BROKER, provider=BROKER).find_iri(access) == iri


def test_caller_who_could_be_mistaken_for_another_has_no_iri():
    assert create_names(BROKER).find_iri(Access("ann", issuer="https://localhost:8443")) is None
    assert create_names().find_iri(replace(UNRESTRICTED_ACCESS, rights=NO_RIGHTS)) is None
