"""The keeper's side of the runner protocol, for tests."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import queue
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Optional, Union

from .ranks import Rank, failure
from .results import Checkpoint, Message, Result, RunFailed, assert_equal

__tracebackhide__ = True  # pytest shows the test's own line

PathLike = Union[str, "os.PathLike[str]"]
Params = Optional[Mapping[str, Any]]
Inputs = Optional[Mapping[str, PathLike]]


@dataclasses.dataclass
class _Reports:
    """What the ranks have reported about one attempt."""

    steps: dict[int, int] = dataclasses.field(default_factory=dict)
    shards: dict[int, Message] = dataclasses.field(default_factory=dict)  # by rank
    ends: dict[int, Message] = dataclasses.field(default_factory=dict)  # by rank, in order of arrival

    def add(self, rank: int, message: Message) -> None:
        if message["type"] == "step" and self.steps.setdefault(message["i"], message["crc"]) != message["crc"]:
            raise AssertionError(f"check= differs between the ranks at step {message['i']}, so gangd would blame a GPU")
        if message["type"] == "checkpoint":
            self.shards[rank] = {**message, "rank": rank}
        elif message["type"] in ("result", "error"):
            self.ends.setdefault(rank, message)

    def errors(self) -> list[Message]:
        return [end for end in self.ends.values() if end["type"] == "error"]


class Lane:
    """A context manager that runs a gangrun program on `ranks` local ranks.

    `program` is the path of a Python script, or a command as a list. `model_dir` becomes `Model.dir`, and `env` adds environment
    variables. `timeout` limits the wait for each message, in seconds. `stop_timeout` limits a stop, like the template's
    setting. Without it, a stop passes even if it is too slow for gangd.

    The processes start with the first run, and again whenever gangd would have closed the lane. `starts` counts that.
    """

    def __init__(self, program: PathLike | Sequence[PathLike], *, ranks: int = 1, model_dir: PathLike | None = None,
                 env: Mapping[str, str] | None = None, timeout: float = 300, stop_timeout: float | None = None) -> None:
        if ranks < 1:
            raise ValueError(f"ranks must be at least 1, not {ranks}")
        command = [sys.executable, "-u", program] if isinstance(program, (str, os.PathLike)) else program
        self._command = [os.fspath(part) for part in command]
        model = {"GANGD_MODEL": Path(model_dir).name, "GANGD_MODEL_DIR": os.path.abspath(model_dir)} if model_dir else {}
        self._env = {**os.environ, **model, **(env or {}), "LOCAL_WORLD_SIZE": str(ranks), "GANGD_PARKING": ""}
        if stop_timeout:
            self._env["GANGD_STOP_TIMEOUT_MS"] = str(round(1000 * stop_timeout))
        self._world, self._timeout, self._stop_timeout = ranks, timeout, stop_timeout or timeout
        self._directory = tempfile.TemporaryDirectory(prefix="gangrun-")
        self._ranks: list[Rank] = []
        self._attempt: Message = {"gang": "test", "attempt": 0}  # one gang, because its ID seeds the random generators
        self._resume_shards = "all"
        self.starts = 0

    def __enter__(self) -> Lane:
        return self

    def __exit__(self, *_: object) -> None:
        self.restart()
        self._directory.cleanup()

    def assert_resumes(self, params: Params = None, *, inputs: Inputs = None, after_step: int | None = None) -> Result:
        """Preempts a run, by default halfway, and resumes it in new processes. It must equal an undisturbed run."""
        reference = self.run(params, inputs=inputs)
        if not reference.steps:
            raise AssertionError("the run reported no step: use run.diffusers or run.step")
        step = sorted(reference.steps)[(len(reference.steps) - 1) // 2] if after_step is None else after_step
        checkpoint = self.preempt(params, inputs=inputs, after_step=step)
        self.restart()
        resumed = self.run(params, inputs=inputs, resume=checkpoint)
        if list(resumed.steps) != (remaining := [i for i in reference.steps if i > step]):
            raise AssertionError(f"the run resumed after step {step} reported the steps {list(resumed.steps)}, not {remaining}")
        assert_equal(f"the run resumed after step {step}", resumed, reference)
        return resumed

    def assert_cancels(self, params: Params, *, then: Params, inputs: Inputs = None, after_step: int = 1) -> Result:
        """Cancels a run. The lane must stay warm, and the next run, with the params `then`, must equal that of new processes."""
        self.restart()
        reference = self.run(then, inputs=inputs)
        self.restart()  # the cancelled run must be the first to set any state
        self.cancel(params, inputs=inputs, after_step=after_step)
        if not self._ranks:
            raise AssertionError("the cancellation closed the lane, so gangd would reload the weights; the program logs why")
        following = self.run(then, inputs=inputs)
        assert_equal("the run after a cancellation", following, reference)
        return following

    def assert_isolates(self, params: Params, *, then: Params, inputs: Inputs = None) -> Result:
        """Completes a run, such as one with a LoRA. The next run, with the params `then`, must equal that of new processes."""
        self.restart()
        reference = self.run(then, inputs=inputs)
        self.restart()
        self.run(params, inputs=inputs)
        following = self.run(then, inputs=inputs)
        assert_equal("the run after a successful one", following, reference)
        return following

    def run(self, params: Params = None, *, inputs: Inputs = None, resume: Checkpoint | None = None) -> Result:
        """Runs a gang to its end, and returns a `Result` or raises `RunFailed`. `inputs` maps names to files."""
        reports = self._execute(params, inputs, resume, hold_at=None, stops=lambda _: False)
        paths = [Path(end["path"]) for _, end in sorted(reports.ends.items()) if end.get("path")]
        for path in paths:
            if not path.is_file() or not path.is_relative_to(self._path("output")):
                raise AssertionError(f"the result {path} is not a file inside run.output_dir")
        return Result(paths, reports.steps)

    def preempt(self, params: Params = None, *, after_step: int, inputs: Inputs = None,
                resume: Checkpoint | None = None) -> Checkpoint:
        """Stops a run after a step, and returns its `Checkpoint`."""
        reports = self._execute(params, inputs, resume, after_step, lambda reports: len(reports.shards) == self._world)
        if not reports.errors():
            raise AssertionError(f"the run ended without reporting step {after_step}")
        if not all(shard.get("path") for shard in reports.shards.values()):
            raise AssertionError(f"no checkpoint of step {after_step} was written, so a preempted gang would start over")
        return Checkpoint(after_step, [shard for _, shard in sorted(reports.shards.items())])

    def cancel(self, params: Params = None, *, after_step: int = 1, inputs: Inputs = None) -> None:
        """Cancels a run right after a step, so that tests are repeatable. gangd can also interrupt it within a step."""
        reports = self._execute(params, inputs, None, after_step, lambda reports: any(i >= after_step for i in reports.steps))
        if not reports.errors():
            raise AssertionError(f"the run ended before it could be cancelled: it did not report step {after_step}")

    def restart(self) -> None:
        """Ends the processes, so that the next run gets new ones."""
        ranks, self._ranks = self._ranks, []
        for rank in ranks:
            rank.drain(self._attempt)
        for rank in ranks:
            rank.close()

    def _execute(self, params: Params, inputs: Inputs, resume: Checkpoint | None, hold_at: int | None,
                 stops: Callable[[_Reports], bool]) -> _Reports:
        """Runs an attempt, and cancels it once stops says so. The ranks wait for that after the step hold_at."""
        with self._ending_on_error():
            if not self._ranks:
                self._start()
            self._order(params, inputs, resume, hold_at)
            reports = _Reports()
            while len(reports.ends) < self._world and not reports.errors() and not stops(reports):
                reports.add(*self._receive(self._timeout, f"no message from any rank for {self._timeout} s"))
            has_failed = bool(reports.errors())
            self._stop(reports)
        # A rank that is cancelled first can make its peers fail.
        causes = [error for error in reports.errors() if error["class"] not in ("cancelled", "peer_lost")]
        if any(end.get("retire") for end in reports.ends.values()) or not all(map(_blames_request, causes)):
            self.restart()
        if causes or has_failed:
            raise failure((causes or reports.errors())[0])
        return reports

    @contextlib.contextmanager
    def _ending_on_error(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            self.restart()
            raise

    def _start(self) -> None:
        self.starts += 1
        self._inbox: queue.Queue[tuple[int, Message]] = queue.Queue()
        for index in range(self._world):
            self._ranks.append(Rank(index, self._command, self._env, self._inbox))
        ready = 0
        while ready < self._world:
            _, message = self._receive(self._timeout, f"the program did not load within {self._timeout} s")
            if message["type"] == "error":
                raise failure(message)
            if message["type"] == "ready":
                ready, self._resume_shards = ready + 1, message["resume_shards"]

    def _order(self, params: Params, inputs: Inputs, resume: Checkpoint | None, hold_at: int | None) -> None:
        self._attempt["attempt"] += 1
        order = {
            **self._attempt, "world": self._world, "params": dict(params or {}), "checkpoint_at": hold_at, "hold": True,
            "inputs": {name: os.path.abspath(path) for name, path in (inputs or {}).items()},
            "output_dir": self._path("output"), "checkpoint_dir": self._path("checkpoint"),
        }
        if resume:
            order["resume"] = {"step": resume.step, "shards": resume.shards[:1 if self._resume_shards == "any" else None]}
        with socket.create_server(("127.0.0.1", 0)) as free:
            env = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free.getsockname()[1]), "WORLD_SIZE": str(self._world)}
        for index, rank in enumerate(self._ranks):
            rank.send("run", **order, rank=index, env={**env, "RANK": str(index), "GROUP_RANK": "0"})

    def _stop(self, reports: _Reports) -> None:
        for index, rank in enumerate(self._ranks):
            if index not in reports.ends:
                rank.send("cancel", **self._attempt)
        deadline = time.monotonic() + self._stop_timeout
        while len(reports.ends) < self._world:
            reports.add(*self._receive(deadline - time.monotonic(), f"the run did not stop within {self._stop_timeout} s"))

    def _receive(self, seconds: float, problem: str) -> tuple[int, Message]:
        with contextlib.suppress(queue.Empty):
            if seconds > 0:
                return self._inbox.get(timeout=seconds)
        raise RunFailed("timeout", problem, retryable=True)

    def _path(self, name: str) -> str:
        """Returns a directory of the current attempt."""
        path = os.path.join(os.path.realpath(self._directory.name), f"{name}-{self._attempt['attempt']}")
        os.makedirs(path, exist_ok=True)
        return path


def _blames_request(error: Message) -> bool:
    return bool(error["class"].startswith("bad_") and error["class"] != "bad_model" and not error["retryable"])
