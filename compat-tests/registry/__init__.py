"""The parts of compat-tests/registry."""
