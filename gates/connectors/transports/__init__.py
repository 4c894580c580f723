"""The sources and sinks that speak MQTT, Kafka and HTTP. Each is imported only if the settings use it."""
