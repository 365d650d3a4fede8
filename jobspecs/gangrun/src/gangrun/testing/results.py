"""The outcomes of a run under test."""

from __future__ import annotations

import dataclasses
import filecmp
from pathlib import Path
from typing import Any

Message = dict[str, Any]


class RunFailed(AssertionError):
    """The program failed. `kind` and `retryable` are those of its `Error`. `kind` is `exited` or `timeout` if it sent none."""

    def __init__(self, kind: str, message: str, retryable: bool = False) -> None:
        super().__init__(f"{kind}: {message}")
        self.kind, self.retryable = kind, retryable


@dataclasses.dataclass(frozen=True)
class Checkpoint:
    """The `shards` that all ranks wrote after `step`. Any lane can resume from it until the lane that wrote it is closed."""

    step: int
    shards: list[Message]


@dataclasses.dataclass(frozen=True)
class Result:
    """A successful run. `paths` lists the ranks' result files, and `steps` maps each reported step to the CRC of its `check`."""

    paths: list[Path]
    steps: dict[int, int]

    @property
    def path(self) -> Path:
        """The first result file. It exists until the lane is closed."""
        if not self.paths:
            raise AssertionError("no rank returned a file")
        return self.paths[0]


def assert_equal(what: str, result: Result, reference: Result) -> None:
    __tracebackhide__ = True  # for pytest
    if not reference.paths and not any(reference.steps.values()):
        raise AssertionError("nothing to compare: return a file from render, or pass check= to run.step")
    for step, crc in result.steps.items():
        if crc != reference.steps.get(step, 0):
            raise AssertionError(f"{what} differs from an undisturbed run at step {step}")
    if len(result.paths) != len(reference.paths):
        raise AssertionError(f"{what} returned {len(result.paths)} files, and an undisturbed run {len(reference.paths)}")
    for path, expected in zip(result.paths, reference.paths):
        if not filecmp.cmp(path, expected, shallow=False):
            raise AssertionError(f"{what} differs from an undisturbed run in {path.name}")
