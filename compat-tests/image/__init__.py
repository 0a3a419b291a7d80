"""The container image under a real Docker engine."""
