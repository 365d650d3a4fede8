"""The processes of a program under test, and their connections."""

from __future__ import annotations

import contextlib
import json
import os
import queue
import select
import signal
import socket
import subprocess
import tempfile
import threading
from typing import Any

from .results import Message, RunFailed

POLL_SECONDS = 0.05
EXIT_SECONDS = 5  # for a rank to end its own children before it is killed


class Rank:
    """Puts each message of its process into inbox, and an error when the process has ended."""

    def __init__(self, index: int, command: list[str], env: dict[str, str], inbox: queue.Queue[tuple[int, Message]]) -> None:
        self._index, self._inbox = index, inbox
        self._connection: socket.socket | None = None
        with contextlib.ExitStack() as resources:
            path = os.path.join(resources.enter_context(tempfile.TemporaryDirectory()), "s")  # at most 107 bytes
            self._listener = resources.enter_context(socket.create_server(path, family=socket.AF_UNIX))
            env = {**env, "GANGD_RUNNER_SOCKET": path, "LOCAL_RANK": str(index)}
            self._process = subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, start_new_session=True)
            self._resources = resources.pop_all()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def send(self, kind: str, **fields: Any) -> None:
        assert self._connection
        with contextlib.suppress(OSError):  # the reader reports the exit
            self._connection.sendall(json.dumps({"type": kind, **fields}).encode() + b"\n")

    def drain(self, run: Message) -> None:
        if self._connection:
            self.send("cancel", **run)
            self.send("drain")

    def close(self) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(EXIT_SECONDS if self._connection else 0)
        with contextlib.suppress(ProcessLookupError, PermissionError):  # the latter for a zombie on macOS
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        self._reader.join()
        self._resources.close()

    def _read(self) -> None:
        with contextlib.suppress(OSError):
            if self._is_readable(self._listener):
                self._connection = connection = self._resources.enter_context(self._listener.accept()[0])
                rest = b""
                while self._is_readable(connection) and (data := connection.recv(1 << 16)):
                    *lines, rest = (rest + data).split(b"\n")
                    for line in lines:
                        self._inbox.put((self._index, json.loads(line)))
        message = f"rank {self._index} exited with status {self._process.wait()}"
        self._inbox.put((self._index, {"type": "error", "class": "exited", "message": message, "retryable": True}))

    def _is_readable(self, source: socket.socket) -> bool:
        """Waits for data or for the exit. A child may keep the socket open."""
        while True:
            exited = self._process.poll() is not None
            if select.select([source], [], [], 0 if exited else POLL_SECONDS)[0]:
                return True
            if exited:
                return False


def failure(error: Message) -> RunFailed:
    return RunFailed(error["class"], error["message"], error["retryable"])
