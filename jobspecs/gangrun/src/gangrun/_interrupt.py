"""Raises Cancelled in the program's code, wherever the main thread is."""

from __future__ import annotations

import contextlib
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

from ._attempt import Attempt
from ._errors import Cancelled

INTERVAL_SECONDS = 0.05  # between the signals to a cancelled run
CLEANUP_SIGNALS = 2  # that a run may ignore because it is handling an exception
SIGNAL_CHECK_SECONDS = 1


def is_core(module: object) -> bool:
    """Whether a module name belongs to the library. The shipped runners are programs like any other."""
    return module == __package__ or str(module).startswith(f"{__package__}._")


def interruptible(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """Calls the program's code. Only frames below this one are interrupted."""
    return function(*args, **kwargs)


def wait_until(changed: threading.Condition, done: Callable[[], object]) -> None:
    """Wakes regularly to run signal handlers. A signal that comes just before a wait, or to another thread, does not end it."""
    while not done():
        changed.wait(SIGNAL_CHECK_SECONDS)


class Interrupter:
    def __init__(self) -> None:
        self.watch(None)

    def install(self) -> None:
        signal.signal(signal.SIGURG, self._handle)

    def watch(self, attempt: Attempt | None) -> None:
        self._attempt, self._ignored = attempt, 0
        self._shields: list[None] = []  # a new list, because a thread of an earlier run may still be in its block

    @contextlib.contextmanager
    def shield(self) -> Iterator[None]:
        (shields := self._shields).append(None)
        try:
            yield
        finally:
            shields.pop()

    def interrupt(self, attempt: Attempt, unblock: Callable[[Attempt], None]) -> None:
        """Signals the main thread until the attempt has ended, because a library may swallow Cancelled."""
        while not attempt.ended:
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGURG)
            unblock(attempt)
            time.sleep(INTERVAL_SECONDS)

    def _handle(self, _: int, frame: FrameType | None) -> None:
        handling = sys.exc_info()[1]
        if not (self._attempt and self._attempt.cancelled) or self._shields or isinstance(handling, Cancelled):
            return
        if not _in_program(frame):
            return
        # A peer that was cancelled first causes an error here. If its cleanup were interrupted, hooks would stay in the
        # model, and the lane would close.
        if handling is None or self._ignored >= CLEANUP_SIGNALS:
            raise Cancelled
        self._ignored += 1


def _in_program(innermost: FrameType | None) -> bool:
    """An exception in gangrun, or in what it calls, could leave half a message or a held lock. gangrun polls instead."""
    frame = innermost
    while frame and not is_core(frame.f_globals.get("__name__")):
        frame = frame.f_back
    return frame is not None and frame is not innermost and frame.f_code is interruptible.__code__
