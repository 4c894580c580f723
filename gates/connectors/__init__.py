"""Connectors: outputs send notifications to webhooks, MQTT and Kafka, and inputs turn messages into updates."""
