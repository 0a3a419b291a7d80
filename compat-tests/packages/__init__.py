"""The files of a release, and the build on a fresh system."""
