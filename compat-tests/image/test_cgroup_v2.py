"""The image in a machine with control groups of version 2."""

from harness.commands import run_script
from image.engine import skip_without_engine


def test_the_defaults_follow_the_memory_limit() -> None:
    skip_without_engine()
    run_script("image/cgroup-v2")
