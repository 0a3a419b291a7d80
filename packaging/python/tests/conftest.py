"""`compat-tests/packages/wheel` runs these tests against an installed wheel."""

pytest_plugins = ["pytester"]
