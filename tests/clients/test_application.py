"""Tests of how requests, settings and token sources are built from an application profile."""

import json
from pathlib import Path

import pytest
from pyoxigraph import NamedNode

from triplewire.broker.errors import ClientError, ProfileError
from triplewire.clients import ClientCredentials, ClientSettings, Method
from triplewire.clients.application import JsapRequestBuilder
from triplewire.clients.auth.credentials import CredentialsFile, StoredCredentials
from triplewire.jsap import Profile


@pytest.fixture
def application(profile):
    return JsapRequestBuilder(profile)


def test_named_query_gets_url_and_method_from_profile(application, fake):
    request = application.build_query("VALUES", {"sensor": "ex:two"})

    assert request.url == f"{fake.http}/query"
    assert request.http_method is Method.POST
    assert "<http://example.org/two>" in request.operation.sparql


def test_named_update_gets_url_and_method_from_profile(application, fake):
    request = application.build_update("MEASURE", {"value": 7})

    assert request.url == f"{fake.http}/update"
    assert request.http_method is Method.URL_ENCODED_POST
    assert "<http://example.org/one>" in request.operation.sparql


def test_subscription_gets_websocket_url_and_same_query_text(application, fake):
    request = application.build_subscription("VALUES", {})

    assert request.url == fake.ws
    assert request.operation == application.build_query("VALUES", {}).operation


def test_raw_sparql_text_gets_prefixes_and_url_from_profile_and_its_values_substituted(application, fake):
    query = application.build_query("SELECT ?v { ?s ex:value ?v }", {"s": NamedNode("http://example.org/two")})
    update = application.build_update("INSERT DATA { ex:a ex:b ?c }", {"c": "it's"})
    subscription = application.build_subscription("SELECT ?v { ?s ex:value ?v }", {})

    assert query.url == f"{fake.http}/query"
    assert "<http://example.org/two>" in query.operation.sparql
    assert "PREFIX ex:" in query.operation.sparql
    assert '"it\'s"' in update.operation.sparql
    assert subscription.url == fake.ws


def test_misspelled_name_raises_instead_of_being_sent_as_sparql(application):
    with pytest.raises(ProfileError, match="VALUES"):
        application.build_query("VALUE", {})
    with pytest.raises(ProfileError, match="MEASURE"):
        application.build_update("MEASURES", {})


def test_update_without_braces_is_recognized_as_sparql(application):
    assert application.build_update("CLEAR ALL", {}).operation.sparql.endswith("CLEAR ALL")


def test_request_builder_uses_a_given_profile_object_without_reloading_it(profile):
    loaded = Profile.load(profile)

    assert JsapRequestBuilder(loaded).profile is loaded


def test_reconnect_false_in_profile_applies_only_if_no_client_settings_are_given(profile):
    profile.write_text(profile.read_text().replace('"reconnect": true', '"reconnect": false'))
    application = JsapRequestBuilder(str(profile))

    assert not application.resolve_settings(None).reconnect
    assert application.resolve_settings(ClientSettings()).reconnect


@pytest.fixture
def secure(profile):
    """Provide a factory of resolvers for profiles with OAuth enabled."""

    def make(**oauth):
        document = json.loads(Path(profile).read_text())
        document["oauth"] = {
            "enable": True,
            "register": "https://b/register",
            "tokenRequest": "https://b/token",
        } | oauth
        return JsapRequestBuilder(Profile.of(document))

    return make


def test_profile_oauth_section_gives_credentials_for_identity(secure):
    credentials = secure().resolve_authorization(None, "Ann", ClientSettings())

    assert isinstance(credentials, ClientCredentials)
    assert (credentials.identity, credentials.at) == ("Ann", "https://b/token")


def test_explicit_authorization_overrides_profile(secure):
    given = ClientCredentials("Bob", token_url="https://c/token")

    assert secure().resolve_authorization(given, "Ann", ClientSettings()) is given
    assert secure(enable=False).resolve_authorization(None, "Ann", ClientSettings()) is None


def test_profile_without_oauth_authenticates_only_if_the_identity_has_stored_credentials(profile, fake, caplog):
    application = JsapRequestBuilder(profile)
    assert application.resolve_authorization(None, "Ann", ClientSettings()) is None
    assert "ignoring identity 'Ann'" in caplog.text

    CredentialsFile().save(f"{fake.http}/oauth/token", StoredCredentials("Ann", "a", "s"))
    credentials = application.resolve_authorization(None, "Ann", ClientSettings())
    assert isinstance(credentials, ClientCredentials)
    assert (credentials.identity, credentials.at) == ("Ann", f"{fake.http}/oauth/token")


def test_identity_defaults_to_the_only_registered_one(secure, caplog):
    file = CredentialsFile()
    assert secure().resolve_authorization(None, None, ClientSettings()) is None
    assert "no identity is given" in caplog.text
    file.save("https://b/token", StoredCredentials("Ann", "a", "s"))
    assert secure().resolve_authorization(None, None, ClientSettings()).identity == "Ann"
    file.save("https://b/token", StoredCredentials("Bob", "b", "s"))
    assert secure().resolve_authorization(None, None, ClientSettings()) is None


def test_oauth_without_token_url_raises_profile_error(secure):
    with pytest.raises(ProfileError, match="no token URL"):
        secure(tokenRequest=None).resolve_authorization(None, "Ann", ClientSettings())


def test_keycloak_credentials_use_form_encoded_token_requests_and_never_self_register(secure):
    """Keycloak's administrators issue the secrets."""
    credentials = secure(provider="keycloak").resolve_authorization(None, "Ann", ClientSettings())

    with pytest.raises(ClientError, match="register this identity"):
        credentials.token()
    assert credentials._uses_form_encoded_request


def test_trustall_in_profile_disables_tls_verification_with_warning_unless_settings_given(secure, caplog):
    assert secure().resolve_settings(None).verify
    assert not secure(trustall=True).resolve_settings(None).verify
    assert caplog.text.count("oauth.trustall") == 1
    assert secure(trustall=True).resolve_settings(ClientSettings()).verify
