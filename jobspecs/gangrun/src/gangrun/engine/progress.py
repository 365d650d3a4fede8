"""Reports an engine's progress to gangd, and tells a dialect when to stop."""

import contextlib
from collections.abc import Callable

import gangrun

_ESTIMATED_STEPS = 100


class Progress:
    """Reports only advances, so that gangd's timeouts detect a hung engine."""

    def __init__(self, run: gangrun.Run, relay: Callable[[int, int], None] = lambda done, total: None) -> None:
        self._run = run
        self._relay = relay  # gangd expects each step from all members
        self._done = 0

    @property
    def cancelled(self) -> bool:
        return self._run.cancelled

    def stage(self, name: str) -> None:
        with contextlib.suppress(gangrun.Cancelled):
            self._run.stage(name)

    def report(self, done: int, total: int) -> None:
        """Includes the steps between two polls, because a checkpoint order is declined only at its step."""
        with contextlib.suppress(gangrun.Cancelled):  # the engine has to stop first
            while self._done < min(done, total):
                self._done += 1
                self._relay(self._done, total)
                self._run.step(self._done, total, None)

    def estimate(self, fraction: float) -> None:
        """Reports the elapsed part of the expected time. After it, finish_timeout applies instead of step_timeout."""
        last = _ESTIMATED_STEPS - 1
        if self._done < last:
            self.report(min(int(fraction * _ESTIMATED_STEPS), last), _ESTIMATED_STEPS)
            if self._done == last:
                self.stage("decode")
