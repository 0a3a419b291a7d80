"""Clusters that have nodes of both Apache Kafka and sordini."""
