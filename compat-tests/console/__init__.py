"""The parts of compat-tests/console."""
