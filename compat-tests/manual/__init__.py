"""The commands and the programs that the documentation shows."""
