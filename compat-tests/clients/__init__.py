"""Real clients: the scenarios, the logins, and the clients' own suites. Each client has a directory."""
