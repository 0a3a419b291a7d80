"""Tests of scripts/verify with stand-ins for its steps. `.ci/lint` runs them."""

import contextlib
import io
import os
import pathlib
import subprocess
import tempfile
import unittest
from unittest import mock

from . import plan, runner
from .plan import Files, Input, Load, Step, Steps
from .runner import NOT_RUN, PASSED, Runner
from .steps import PRODUCT, SEARCH, VERIFY, files

ROOT = pathlib.Path(__file__).resolve().parents[2]


def step(command: str = "true", *inputs: Input, load: Load = Load.WAITING, minutes: int = 1, needs: tuple[str, ...] = (),
         locks: tuple[str, ...] = ()) -> Step:
    return Step(command, inputs, load, minutes, needs, locks)


def rounds(steps: Steps) -> list[list[str]]:
    """The steps that start together, if all steps of a round end together."""
    waiting, passed, started = set(steps), set[str](), []
    while waiting:
        running: list[str] = []
        while name := plan.next_step(steps, waiting, running, passed):
            waiting.remove(name)
            running.append(name)
        assert running, f"{waiting} can never start"
        passed.update(running)
        started.append(running)
    return started


class Order(unittest.TestCase):
    def test_the_longest_chain_starts_first(self) -> None:
        steps = {"short": step(), "long": step(minutes=9), "base": step(), "top": step(minutes=30, needs=("base",))}
        self.assertEqual(rounds(steps), [["base", "long", "short"], ["top"]])

    def test_kinds_do_not_mix_and_each_has_its_limit(self) -> None:
        steps = {name: step(load=Load.ALONE) for name in "ab"} | {name: step(load=Load.BUSY) for name in "cde"} | {"f": step()}
        self.assertEqual(rounds(steps), [["c", "d"], ["e"], ["f"], ["a"], ["b"]])

    def test_steps_with_the_same_lock_take_turns(self) -> None:
        self.assertEqual(rounds({"a": step(locks=("x",)), "b": step(locks=("x",)), "c": step()}), [["a", "c"], ["b"]])

    def test_a_needed_step_runs_unless_it_has_passed(self) -> None:
        steps = {"a": step(), "b": step(needs=("a",)), "c": step(needs=("b",))}
        self.assertEqual(plan.to_run(steps, ["c"], {"c"}), {"a", "b", "c"})
        self.assertEqual(plan.to_run(steps, ["c"], {"a"}), {"b", "c"})


class Runs(unittest.TestCase):
    def setUp(self) -> None:
        self.checkout = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        subprocess.run(["git", "init", "--quiet", self.checkout], check=True)

    def runner(self, **steps: Step) -> Runner:
        return Runner(steps, self.checkout, self.checkout / "verify", dict(os.environ))

    def outcomes(self, **steps: Step) -> list[str]:
        run = self.runner(**steps)
        run.run(steps)
        return list(run.outcomes().values())

    def test_a_changed_input_outdates_its_step_and_those_that_need_it(self) -> None:
        source = self.checkout / "source"
        source.write_text("1")
        run = self.runner(build=step('cp source "$OUT"', files("source")), use=step('cat "$VERIFY/build/source"', needs=("build",)),
                          other=step("true", files("other")))
        run.run(run.steps)
        source.write_text("2")
        self.assertEqual(run.passed(), {"other"})
        source.write_text("1")
        subprocess.run(["git", "add", "source"], cwd=self.checkout, check=True)
        self.assertEqual(run.passed(), {"build", "use", "other"})
        source.chmod(0o755)
        self.assertEqual(run.passed(), {"other"})

    def test_a_changed_command_outdates_its_step(self) -> None:
        self.assertEqual(self.outcomes(a=step("true")), [PASSED])
        self.assertEqual(self.runner(a=step(":")).passed(), set())

    def test_an_edit_during_a_step_discards_its_outcome(self) -> None:
        self.assertEqual(self.outcomes(a=step("touch source", files("source")), b=step(needs=("a",))), [NOT_RUN, NOT_RUN])

    def test_a_failure_stops_only_the_steps_that_need_it(self) -> None:
        outcomes = self.outcomes(a=step("false"), b=step(needs=("a",)), c=step("echo SKIPPED: no root"), d=step(load=Load.ALONE))
        self.assertEqual(outcomes, ["FAILED", NOT_RUN, "SKIPPED", PASSED])

    def test_a_hung_step_times_out(self) -> None:
        with mock.patch.dict(runner.TIMEOUTS_S, {Load.WAITING: 0}), mock.patch.object(runner, "STOP_TIMEOUT_S", 0):
            self.assertEqual(self.outcomes(a=step("sleep 60")), ["TIMED OUT"])

    def test_waiting_steps_run_side_by_side_with_ports_of_their_own(self) -> None:
        # Each side of the pipe waits for the other one.
        os.mkfifo(self.checkout / "pipe")
        writes = step("timeout 60 sh -c 'echo $COMPAT_PORT >pipe'")
        reads = step('port=$(timeout 60 cat pipe) && [ "$port" != "$COMPAT_PORT" ]')
        self.assertEqual(self.outcomes(a=writes, b=reads), [PASSED, PASSED])


class RealSteps(unittest.TestCase):
    def test_all_can_start(self) -> None:
        rounds(VERIFY)
        rounds(SEARCH)
        self.assertLessEqual(max(load.value for load in Load), len(plan.FIRST_PORTS))

    def test_a_moved_file_does_not_leave_an_input_empty(self) -> None:
        sources = {source for it in (VERIFY | SEARCH).values() for source in it.inputs if isinstance(source, Files)} - set(PRODUCT)
        for pathspec in {word for source in sources for word in source.command[source.command.index("--") + 1:]}:
            command = files(pathspec.removeprefix(":!")).command
            self.assertTrue(subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout, f"{pathspec} names no file")
