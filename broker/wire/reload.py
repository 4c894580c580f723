"""The names that `triplewire reload` and the broker's route share."""

RELOAD_URL_PATH = "/reload"
CLIENT_PORT_HEADER = "Triplewire-Client-Port"
