"""The rules for when a step runs, as pure functions."""

import dataclasses
import enum
import hashlib
from collections.abc import Callable, Collection, Iterable, Mapping

# The kernel takes the ports of outgoing connections from 32768 on, and such a connection could sit on a killed broker's port.
FIRST_PORTS = range(22000, 32000, 1000)


class Load(enum.Enum):
    """What a step asks of the machine. The value says how many such steps run at once, and no step of another kind runs beside them."""

    # It mostly compiles. A second one uses the cores that the last crate of a build leaves idle.
    BUSY = 2
    # It mostly waits, and the clients' suites can fail beside a compiler.
    WAITING = 7
    ALONE = 1


@dataclasses.dataclass(frozen=True)
class Files:
    """An input: the files that this command lists, with a NUL after each name."""

    command: tuple[str, ...]


@dataclasses.dataclass(frozen=True)
class Output:
    """An input: what this command prints."""

    command: tuple[str, ...]


type Input = Files | Output


@dataclasses.dataclass(frozen=True)
class Step:
    """A command for bash. It may write into `$OUT`, where the steps that need it find its files as `$VERIFY/NAME`."""

    command: str
    inputs: tuple[Input, ...]
    load: Load
    # The duration only decides the order, so a rough one suffices.
    minutes: int
    needs: tuple[str, ...] = ()
    # Two steps that name the same lock never run at once.
    locks: tuple[str, ...] = ()
    # These are arguments of scripts/prerequisites, which runs before all steps because apt refuses a second caller.
    installs: tuple[str, ...] = ()


type Steps = Mapping[str, Step]


def key(steps: Steps, name: str, digest: Callable[[Input], str]) -> str:
    """A hash of all that can change a step's outcome: its command, its inputs, and the same of the steps that it needs."""
    step = steps[name]
    parts = [step.command, *map(digest, step.inputs), *(key(steps, needed, digest) for needed in step.needs)]
    return hashlib.sha256(repr(parts).encode()).hexdigest()


def to_run(steps: Steps, wanted: Iterable[str], passed: Collection[str]) -> set[str]:
    """The wanted steps, and those that they need and that have not passed."""
    names = set(wanted)
    for name in list(names):
        names |= to_run(steps, (needed for needed in steps[name].needs if needed not in passed), passed)
    return names


def next_step(steps: Steps, waiting: Collection[str], running: Collection[str], passed: Collection[str]) -> str | None:
    """The step to start now. Busy steps come first and lone ones last, and within a kind the longest chain of steps comes first."""
    beside = [steps[name] for name in running]
    ready = [name for name in waiting if all(needed in passed for needed in steps[name].needs) and fits(steps[name], beside)]
    return min(ready, key=lambda name: (list(Load).index(steps[name].load), -chain_minutes(steps, name, waiting), name), default=None)


def fits(step: Step, beside: Collection[Step]) -> bool:
    return len(beside) < step.load.value and all(other.load is step.load and set(other.locks).isdisjoint(step.locks) for other in beside)


def chain_minutes(steps: Steps, name: str, waiting: Collection[str]) -> int:
    """The time of a step, and of the longest chain of steps that wait for it."""
    later = (chain_minutes(steps, other, waiting) for other in waiting if name in steps[other].needs)
    return steps[name].minutes + max(later, default=0)


def first_port(taken: Collection[int]) -> int:
    return next(port for port in FIRST_PORTS if port not in taken)
