"""Carries out the keeper's orders. One thread receives them, and the main thread loads and renders."""

from __future__ import annotations

import collections
import functools
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from ._attempt import Attempt, cancellation
from ._checkpoint.writer import Writer
from ._errors import ProtocolError, describe
from ._executor import Executor
from ._interrupt import wait_until
from ._keeper import LEAVE_SECONDS, PROTOCOL, Keeper
from ._parking.models import Parking

RECENT_ATTEMPTS = 64  # remembered, to recognize stale orders


class _Accepted(NamedTuple):
    attempt: Attempt
    writer: Writer


class Server:
    def __init__(self, keeper: Keeper, executor: Executor) -> None:
        self._keeper, self._executor = keeper, executor
        self._parking: Parking | None = None
        self.changed = threading.Condition()  # guards what follows, the attempts and the parked models
        self._current: _Accepted | None = None
        self._next: _Accepted | None = None
        self._chores: collections.deque[Callable[[], None]] = collections.deque()
        self._recent: collections.deque[tuple[str, int]] = collections.deque(maxlen=RECENT_ATTEMPTS)
        self._draining = False
        self._failed = False
        self._lost = ""  # why the connection ended

    def serve(self, source: Parking | Callable[[], Any]) -> int:
        """Serves the parked models, or the one that a function loads. Returns the process's exit code."""
        self._parking = source if isinstance(source, Parking) else None
        offer = {"parking": True} if self._parking else {}
        self.send("hello", protocol=PROTOCOL, model_digest=self._executor.model,
                  local_rank=int(os.environ.get("LOCAL_RANK") or 0), pid=os.getpid(), **offer)
        threading.Thread(target=self._receive, daemon=True).start()
        self._executor.prepare()
        if callable(source) and not self._executor.load(source, self.send):
            return 1
        while not self._executor.failed and (work := self._await_work()):
            work()
        self._executor.close()
        if self._lost:
            print(f"gangrun: {self._lost}", file=sys.stderr)
        return 1 if self._lost or self._failed or self._executor.failed else 0

    def send(self, kind: str, **fields: Any) -> None:
        try:
            self._keeper.send(kind, **fields)
        except OSError as e:
            self._lose(f"report to the keeper: {e}")

    def between_runs(self, chore: Callable[[], None]) -> None:
        """Makes the main thread call a function before the next run."""
        with self.changed:
            self._chores.append(chore)
            self.changed.notify_all()

    def fail(self, why: str) -> None:
        """Ends the process after the current run."""
        with self.changed:
            print(f"gangrun: {why}", file=sys.stderr, flush=True)
            self._failed = True
            self.changed.notify_all()

    def _await_work(self) -> Callable[[], None] | None:
        with self.changed:
            wait_until(self.changed, lambda: self._next or self._chores or self._draining or self._lost or self._failed)
            if self._draining or self._lost or self._failed:
                return None
            if self._chores:
                return self._chores.popleft()
            self._current, self._next = self._next, None
            assert self._current
            return functools.partial(self._run, *self._current)

    def _run(self, attempt: Attempt, writer: Writer) -> None:
        if self._executor.retired:  # the run may have been announced before the process retired
            attempt.refuse("draining", "an earlier run has changed the model")
            self._drain()
        elif self._parking and not self._parking.active:
            attempt.refuse("load", "no model is active")
        else:
            self._executor.execute(attempt, writer)

    def _receive(self) -> None:
        try:
            while True:
                self._obey(self._keeper.receive())
        except (OSError, EOFError, ProtocolError) as e:
            self._lose(f"the keeper's connection ended: {e}")

    def _obey(self, message: dict[str, Any]) -> None:
        kind = message.get("type")
        try:
            if kind == "run":
                self._accept(Attempt(message, self.send, self.changed))
            elif kind == "checkpoint":
                for run in self._named(message):
                    run.writer.order(message["at_step"], bool(message.get("hold")))
            elif kind == "cancel":
                for run in self._named(message):
                    self._cancel(run)
            elif kind == "drain":
                self._drain()
            elif kind in ("load", "wake", "evict") and self._parking:
                self._parking.obey(message)
            else:
                raise ProtocolError(f"unknown type {kind!r}")
        except (KeyError, TypeError, AttributeError) as e:
            raise ProtocolError(f"invalid message {kind!r}: {describe(e)}") from e

    def _named(self, message: dict[str, Any]) -> list[_Accepted]:
        """Returns the run that a message is for, unless it has ended or was never ordered."""
        name = (message["gang"], message["attempt"])
        with self.changed:
            return [run for run in (self._current, self._next)
                    if run and not run.attempt.ended and (run.attempt.gang, run.attempt.number) == name]

    def _accept(self, attempt: Attempt) -> None:
        with self.changed:
            if any(gang == attempt.gang and number >= attempt.number for gang, number in self._recent):
                return  # stale
            if self._draining:
                attempt.refuse("draining", "the runner is draining")
            elif self._next:
                attempt.refuse("busy", "one gang is running and another is queued; a runner queues only one run")
            else:
                self._recent.append((attempt.gang, attempt.number))
                self._next = _Accepted(attempt, Writer(attempt))
                self.changed.notify_all()

    def _drain(self) -> None:
        with self.changed:
            self._draining = True
            if self._next:
                self._next.attempt.refuse("draining", "the runner is draining")
                self._next = None
            self.changed.notify_all()

    def _cancel(self, run: _Accepted) -> None:
        with self.changed:
            if run.attempt.cancelled:
                return
            run.attempt.cancel()
            if run is self._next:
                self._next = None
                run.attempt.end("error", cancellation())
                return
        self._executor.interrupt(run.attempt)

    def _lose(self, why: str) -> None:
        """Ends the process, even if its run does not stop."""
        with self.changed:
            if self._lost:
                return
            self._lost = why
            run = self._current
            self.changed.notify_all()
        threading.Thread(target=_leave, args=(why,), daemon=True).start()
        if run:
            self._cancel(run)


def _leave(why: str) -> None:
    time.sleep(LEAVE_SECONDS)
    print(f"gangrun: {why}; the run did not end within {LEAVE_SECONDS} s", file=sys.stderr, flush=True)
    os._exit(1)
