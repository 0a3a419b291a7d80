"""The schema registry with real clients."""
