"""The parts of compat-tests/tiered."""
