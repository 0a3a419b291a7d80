"""The README's commands as a new user, on a minimal Debian 13. The script fresh-system describes the steps."""

import os

import pytest

from harness.commands import run_script


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a system")
@pytest.mark.parametrize("step", ["prerequisites", "run", "test"])
def test_step(pytestconfig: pytest.Config, step: str) -> None:
    system = pytestconfig.option.system
    run_script("packages/fresh-system", *(["--keep", system] if system else []), step)
