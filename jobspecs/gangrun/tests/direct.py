"""A Run for tests that call a render function directly."""

import threading
from typing import Any
from unittest import mock

import gangrun
from gangrun._attempt import Attempt
from gangrun._checkpoint.writer import Writer
from gangrun._distributed.groups import Groups
from gangrun._executor import Executor, Render
from gangrun._interrupt import Interrupter
from gangrun._isolation.baseline import Baseline
from gangrun._rng import seed_all

ORDER = {"gang": "test", "attempt": 1, "rank": 0, "world": 1, "output_dir": "", "checkpoint_dir": ""}


class DirectRun:
    """The arguments are fields of the keeper's order, or checkpoint_at. Use it as a context manager around render."""

    def __init__(self, **order: Any) -> None:
        self.send = mock.Mock()
        self.attempt = Attempt(ORDER | order, self.send, threading.Condition())
        self.writer, self.interrupter = Writer(self.attempt), Interrupter()
        self.interrupter.watch(self.attempt)
        self.run = gangrun.Run(self.attempt, self.writer, Groups(in_lane=True), self.interrupter, Baseline())

    def __enter__(self) -> gangrun.Run:
        seed_all(self.attempt.gang)
        return self.run

    def __exit__(self, *_: object) -> None:
        with self.attempt.cleanup:
            self.writer.join()

    def sent(self, kind: str) -> list[dict[str, Any]]:
        return [call.kwargs for call in self.send.call_args_list if call.args[0] == kind]


def execute(render: Render, **order: Any) -> DirectRun:
    """Runs one attempt as a lane would, including its last message and its cleanup."""
    direct = DirectRun(**order)
    executor = Executor(render, "", "all", in_lane=True)
    executor.activate(None, "")
    executor.execute(direct.attempt, direct.writer)
    return direct


class Process:
    """Runs several attempts on one loaded model, as a lane would."""

    def __init__(self, loaded: Any, render: Render) -> None:
        self._executor = Executor(render, "", "all", in_lane=True)
        self._executor.activate(loaded, "")
        baseline = self._executor._baseline
        self._inspect = mock.Mock(wraps=baseline._inspect)
        baseline._inspect = self._inspect

    @property
    def inspections(self) -> int:
        """How often all modules were inspected since the load."""
        return self._inspect.call_count

    def run(self, **order: Any) -> dict[str, Any]:
        """Returns the fields of the attempt's last message."""
        direct = DirectRun(**order)
        self._executor.execute(direct.attempt, direct.writer)
        return direct.send.call_args.kwargs
