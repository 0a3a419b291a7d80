"""The wheel that `make wheel` has written into the directory of --packages."""

import os

import pytest

from harness.commands import run_script
from harness.options import required_path


def test_the_installed_wheel_passes_its_tests(pytestconfig: pytest.Config) -> None:
    (wheel,) = required_path(pytestconfig, "--packages").glob(f"*_{os.uname().machine}.whl")
    run_script("packages/wheel", wheel)
