"""Connectors: outputs send notifications to webhooks, MQTT and Kafka, and inputs turn MQTT and Kafka messages into updates."""
