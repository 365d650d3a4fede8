"""Serves all waits of the program with one "gangd wait -stdin" process for each cluster."""

from __future__ import annotations

import atexit
import contextlib
import json
import os
import threading
import time
from collections.abc import Iterable
from typing import Any

from . import _cli
from ._errors import Error, from_report

# How long a process stays after the last wait, so that a loop over runs reuses it.
_LINGER_SECONDS = 60.0


class _Waiter:
    """One process, and the results that it has printed. _changed guards all fields."""

    def __init__(self, address: str) -> None:
        """Start the process. The caller is its first user."""
        self._process = _cli.Process(address, ["wait", "-stdin"], {}, shared=True)
        self._requested: set[str] = set()
        self._results: dict[str, dict[str, Any]] = {}
        self._failure: Error | None = None
        self._users = 1
        self._idle_since = time.monotonic()
        self._changed = threading.Condition()
        self._writing = threading.Lock()
        self._accepts_users = True
        threading.Thread(target=self._read_results, daemon=True).start()
        threading.Thread(target=self._stop_when_idle, daemon=True).start()

    def join(self) -> bool:
        """Register a user, who must then call wait. Return False if the process is ending."""
        with self._changed:
            if self._accepts_users:
                self._users += 1
            return self._accepts_users

    def wait(self, ids: list[str], timeout: float | None) -> dict[str, dict[str, Any]]:
        """Implement wait_for for a user who has joined."""
        try:
            self._request(ids)
            return self._collect(ids, timeout)
        except BaseException:
            # Ctrl-C must leave no process behind, and a retry after an error must not get the same result.
            with self._changed:
                self._accepts_users = False
            raise
        finally:
            with self._changed:
                self._users -= 1
                self._idle_since = time.monotonic()
                unused = self._users == 0 and not self._accepts_users
            if unused:
                self.stop()

    def stop(self) -> None:
        """End the process."""
        self._process.stop()

    def _request(self, ids: list[str]) -> None:
        with self._changed:
            new = [gang_id for gang_id in ids if gang_id not in self._requested]
            self._requested.update(new)
        with self._writing, contextlib.suppress(OSError, ValueError):  # _read_results reports why the process has ended
            self._process.stdin.write("".join(gang_id + "\n" for gang_id in new).encode())
            self._process.stdin.flush()

    def _collect(self, ids: list[str], timeout: float | None) -> dict[str, dict[str, Any]]:
        pending = list(ids)

        def is_done() -> bool:
            while pending and pending[-1] in self._results:
                pending.pop()
            return not pending or self._failure is not None

        with self._changed:
            self._changed.wait_for(is_done, timeout)
            if pending and self._failure:
                raise self._failure
            results = [self._results[gang_id] for gang_id in ids if gang_id in self._results]
        for result in results:
            if "error" in result:
                raise from_report(result["error"])
        return {result["id"]: result["gang"] for result in results}

    def _read_results(self) -> None:
        with self._process.stdout as lines, contextlib.suppress(ValueError):  # a killed process may leave half a line
            for line in lines:
                result = json.loads(line)
                for warning in result.get("warnings", ()):
                    _cli.show(f"Warning: output of {result['id']}: {warning}\n")
                with self._changed:
                    self._results[result["id"]] = result
                    self._changed.notify_all()
        failure = self._process.finish() or Error("gangd wait has exited")
        with self._writing, contextlib.suppress(OSError):
            self._process.stdin.close()
        with self._changed:
            self._failure = failure
            self._accepts_users = False
            self._changed.notify_all()

    def _stop_when_idle(self) -> None:
        with self._changed:
            while self._accepts_users:
                self._changed.wait(_LINGER_SECONDS / 4)
                if self._users == 0 and time.monotonic() - self._idle_since > _LINGER_SECONDS:
                    self._accepts_users = False
                    self.stop()


# The waiters are keyed by the address and the GANGD_ variables with which they were started.
_waiters: dict[tuple[object, ...], _Waiter] = {}
_waiters_lock = threading.Lock()


def wait_for(address: str, ids: Iterable[str], timeout: float | None) -> dict[str, dict[str, Any]]:
    """Wait for gangs, and return the final status of each by ID. After a timeout, some are missing."""
    key = (address, *sorted((name, os.environ[name]) for name in list(os.environ) if name.startswith("GANGD_")))
    with _waiters_lock:
        if key not in _waiters or not _waiters[key].join():
            _waiters[key] = _Waiter(address)
        waiter = _waiters[key]
    return waiter.wait(list(ids), timeout)


@atexit.register
def _stop_all() -> None:
    for waiter in list(_waiters.values()):
        waiter.stop()


def _forget_all() -> None:
    """Leave the parent's processes alone in a forked child, which lacks their threads."""
    global _waiters_lock
    _waiters_lock = threading.Lock()
    _waiters.clear()


os.register_at_fork(after_in_child=_forget_all)
