"""The parts of `exactly-once`."""
