"""An MQTT client that acknowledges each message only after it has been processed."""
