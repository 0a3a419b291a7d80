"""Tiered storage on sordini and on Apache Kafka."""
