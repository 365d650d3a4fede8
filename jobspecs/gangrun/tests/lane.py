"""A lane whose ranks park models. The test plays the keeper."""

import contextlib
import itertools
import os
import pathlib
import shutil
import socket
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from typing import Any

from .rank import PATIENCE, Rank

MIB = 1 << 20
ANSWERS = ("hello", "loaded", "ready", "evicted", "model_error", "result", "error")


def wait_for(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.005)


def descendants(pid: int) -> list[int]:
    children = []
    for path in pathlib.Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            children.append((int(path.read_text().rpartition(")")[2].split()[1]), int(path.parent.name)))
    found = [pid]
    for parent in found:
        found.extend(child for its_parent, child in children if its_parent == parent)
    return found[1:]


def is_running(pid: int) -> bool:
    with contextlib.suppress(OSError):
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


class Lane:
    """Runs program(), which calls gangrun.serve, on each rank. All ranks write to one log."""

    def __init__(self, test: unittest.TestCase, program: Callable[[], None], ranks: int = 1, **env: str) -> None:
        self.dir = pathlib.Path(test.enterContext(tempfile.TemporaryDirectory()))
        self.shared = pathlib.Path(test.enterContext(tempfile.TemporaryDirectory(dir="/dev/shm")))
        self.ids, self.attempts = itertools.count(1), itertools.count(1)
        env = {"GANGD_PARKING": "1", "LOCAL_WORLD_SIZE": str(ranks), **env}

        def serve(path: str) -> None:
            os.environ.update(env, GANGD_RUNNER_SOCKET=path, LOCAL_RANK=os.path.basename(path))
            sys.stdout = sys.stderr = open(1, "w", buffering=1, closefd=False)
            with open(self.dir / "log", "a") as log:
                os.dup2(log.fileno(), 1)
                os.dup2(log.fileno(), 2)
            program()

        self.ranks = []
        for i in range(ranks):
            self.ranks.append(Rank(f"{self.dir}/{i}", serve))
            test.addCleanup(self.ranks[-1].close)
        self.hello = self.expect("hello")[0]

    @property
    def log(self) -> str:
        return (self.dir / "log").read_text()

    def send(self, kind: str, **fields: Any) -> None:
        for rank in self.ranks:
            rank.send(kind, **fields)

    def expect(self, kind: str, **fields: Any) -> list[dict]:
        """Returns each rank's next answer, which must have this type and these fields."""
        answers = [rank.until(*ANSWERS) for rank in self.ranks]
        for answer in answers:
            assert answer.items() >= {"type": kind, **fields}.items(), f"{answer}, want {kind} {fields}\n{self.log}"
        return answers

    def order_load(self, name: str, max_bytes: int = 64 * MIB, background: bool = False, **model: str) -> int:
        model_id = next(self.ids)
        shared = {"shared_dir": str(self.shared / str(model_id))} if max_bytes else {}
        if shared:
            os.mkdir(shared["shared_dir"])
        self.send("load", id=model_id, model={"name": name, **model}, max_bytes=max_bytes, background=background, **shared)
        return model_id

    def load(self, name: str, **order: Any) -> int:
        model_id = self.order_load(name, **order)
        self.expect("loaded", id=model_id)
        return model_id

    def refuse(self, kind: str, name: str, **order: Any) -> dict:
        return self.expect("model_error", id=self.order_load(name, **order), **{"class": kind})[0]

    def wake(self, model_id: int) -> dict:
        self.send("wake", id=model_id)
        return self.expect("ready", id=model_id)[0]

    def evict(self, model_id: int) -> None:
        self.send("evict", id=model_id)
        self.expect("evicted", id=model_id)
        shutil.rmtree(self.shared / str(model_id), ignore_errors=True)

    def start(self, order: dict | None = None, **params: Any) -> dict:
        with socket.create_server(("127.0.0.1", 0)) as free:
            env = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free.getsockname()[1])}
        run = {"gang": "test", "attempt": next(self.attempts)}
        for i, rank in enumerate(self.ranks):
            rank.send("run", **run, **order or {}, rank=i, world=len(self.ranks), env=env, params=params,
                      output_dir=str(self.dir), checkpoint_dir=str(self.dir))
        return run

    def run(self, **params: Any) -> list[str]:
        """Returns the file name of each rank's result."""
        self.start(**params)
        return [os.path.basename(result.get("path", "")) for result in self.expect("result")]

    def processes(self) -> list[int]:
        return [pid for rank in self.ranks for pid in (rank.process.pid, *descendants(rank.process.pid))]

    def mapped_files(self) -> set[str]:
        maps = "".join(pathlib.Path(f"/proc/{rank.process.pid}/maps").read_text() for rank in self.ranks)
        return {line.split()[5] for line in maps.splitlines() if str(self.shared) in line}

    def shared_bytes(self) -> int:
        return sum(path.stat().st_blocks * 512 for path in self.shared.glob("*/*"))
