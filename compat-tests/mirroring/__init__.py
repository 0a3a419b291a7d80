"""Mirrors with real clients, and with Apache Kafka as the source."""
