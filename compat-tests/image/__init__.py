"""The tests of compat-tests/image, which run the container image under a real Docker engine."""
