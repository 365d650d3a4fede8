"""Carries out the keeper's checkpoint orders."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
from collections.abc import Callable

from .._attempt import Attempt
from .._errors import describe
from .._interrupt import wait_until
from .reader import identity
from .shard import Parts, State, pack_shard, write_synced

POLL_SECONDS = 0.05


class Writer:
    """Writes the shards of one attempt in the background, one at a time."""

    def __init__(self, attempt: Attempt) -> None:
        order = attempt.order
        self.attempt = attempt
        self.directory: str = order["checkpoint_dir"]
        self.done: int = order["resume"]["step"] if order.get("resume") else 0  # steps
        # The step of the newest order, and whether to hold there. Runs without a keeper bring theirs, so that it is never late.
        self._ordered: tuple[int | None, bool] = (order.get("checkpoint_at"), bool(order.get("hold")))
        self._taken = 0  # the newest step whose shard exists or is being written
        self._thread: threading.Thread | None = None

    def order(self, step: int, hold: bool) -> None:
        """A rank that is past the step says so, and gangd orders a later one. A repeated order only changes the hold."""
        with self.attempt.changed:
            too_late = self.done >= step and step != self._taken
            self._ordered = (None, False) if too_late else (step, hold)
            self.attempt.changed.notify_all()
            if too_late:
                self.attempt.send("checkpoint", i=self.done)

    def reach(self, step: int) -> bool:
        """Records a completed step, and returns whether the caller must save it. The caller holds the lock."""
        self.done = step
        if due := self._ordered[0] == step:
            self._taken = step
        return due

    def save(self, step: int, state: State | Callable[[], State] | None) -> None:
        """Copies the state, starts writing it, and waits for as long as the newest order holds at this step."""
        self.join()
        if state is None:
            self._decline(step)
        else:
            self._start(step, state)
        with self.attempt.changed:
            wait_until(self.attempt.changed, lambda: self._ordered != (step, True) or self.attempt.cancelled)

    def join(self) -> None:
        while self._thread and self._thread.is_alive():
            self.attempt.check_cancelled()
            self._thread.join(POLL_SECONDS)
        self.attempt.check_cancelled()

    def _start(self, step: int, state: State | Callable[[], State]) -> None:
        attempt = self.attempt
        header = {"step": step, "rank": attempt.rank, "world": attempt.world, **identity(attempt)}
        try:
            parts, size = pack_shard(header, state() if callable(state) else state, attempt.check_cancelled)
        except TypeError as e:
            self._decline(step, e)
            return
        path = os.path.join(self.directory, f"attempt-{attempt.number}-step-{step:04d}-rank-{attempt.rank:03d}.gangrun")
        self._thread = threading.Thread(target=self._write, args=(step, path, parts, size), daemon=True)
        self._thread.start()

    def _write(self, step: int, path: str, parts: Parts, size: int) -> None:
        try:
            digest = write_synced(path, parts)
        except OSError as e:
            self._decline(step, e)
            return
        with self.attempt.changed:
            if not self.attempt.ended and not self.attempt.cancelled:
                self.attempt.send("checkpoint", i=step, path=os.path.abspath(path), sha256=digest, bytes=size)
                return
        with contextlib.suppress(FileNotFoundError):  # the keeper deletes the directory of an ended run
            os.unlink(path)

    def _decline(self, step: int, error: Exception | None = None) -> None:
        """Reports that there is no shard. The run continues."""
        with self.attempt.changed:
            if self._taken == step:
                self._taken = 0
            if self.attempt.ended:  # the line would be in the next gang's log
                return
            if error:
                print(f"gangrun: gang {self.attempt.gang}: no checkpoint of step {step}: {describe(error)}",
                      file=sys.stderr, flush=True)
            self.attempt.send("checkpoint", i=self.done)
