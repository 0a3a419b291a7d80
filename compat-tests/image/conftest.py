"""The engine of the image's tests. The image is the Dockerfile's last stage around the binary $SORDINI, unless --make is given."""

import contextlib
import pathlib
from collections.abc import Callable, Iterator

import pytest

from image import engine


@pytest.fixture(scope="session")
def built_image(pytestconfig: pytest.Config) -> Iterator[None]:
    with engine.engine():
        if pytestconfig.option.make:
            engine.build_by_make()
        else:
            engine.build_around_binary()
        yield


@pytest.fixture
def empty_engine(built_image: None, directory: pathlib.Path, has_failed: Callable[[], bool]) -> Iterator[None]:
    """Runs the test in an empty directory. If it fails, the ends of its containers' logs are shown."""
    directory.chmod(0o755)
    with contextlib.chdir(directory):
        yield
    if has_failed():
        for container in engine.docker("ps", "-a", "--format", "{{.Names}}").split():
            print(f"# {container}", *engine.log_of(container).splitlines()[-15:], sep="\n")
    engine.clean()
