"""The code that the directories of tests share. This file has the paths and the timeouts."""

import os
import pathlib

TESTS = pathlib.Path(__file__).resolve().parent.parent
ROOT = TESTS.parent
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PATIENCE_S = 60
# A JVM can need minutes to start or to stop on a busy machine.
START_TIMEOUT_S = 600


def given_path(text: str) -> pathlib.Path:
    """Resolves the path of an option or a variable from the directory in which `run` was called."""
    return pathlib.Path(os.environ.get("COMPAT_CALLER", ""), text).resolve()


# The scripts read these variables too, in other directories.
os.environ |= {name: str(given_path(os.environ[name])) for name in ("SORDINI", "CARGO_TARGET_DIR") if os.environ.get(name)}
CACHE = pathlib.Path(os.environ.get("COMPAT_CACHE", "~/.cache/sordini/compat")).expanduser()
SORDINI = pathlib.Path(os.environ.get("SORDINI") or f"{os.environ.get('CARGO_TARGET_DIR', ROOT / 'target')}/release/sordini")
