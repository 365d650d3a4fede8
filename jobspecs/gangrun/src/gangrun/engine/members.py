"""Keeps the adapters of a gang's members in step during one video.

Only member 0 talks to the engine, whose own collectives reach the other members. Those connect to the run's MASTER_PORT and
send the name of the attempt. Member 0 then sends lines:

    begin     the engine may now use the GPUs
    step I N  it has completed a step
    idle      it has left the GPUs, and stays warm

A connection that ends between `begin` and `idle` means that the engine is lost on all members.
"""

import contextlib
import math
import select
import socket
import time
from collections.abc import Callable, Iterator

import gangrun

from .errors import EngineFailed, MemberLost, Refused
from .lane import Lane
from .progress import Progress

_POLL_SECONDS = 0.02
_SOCKET_SECONDS = 2
_JOIN_SECONDS = 60


class Workers:
    """Member 0's connections to the other members, if it has any."""

    def __init__(self) -> None:
        self._connections: list[socket.socket] = []

    @contextlib.contextmanager
    def during(self, run: gangrun.Run) -> Iterator[None]:
        """Waits until all have joined or the run is cancelled. Any exception but Refused tells them that the engine is lost."""
        try:
            self._gather(run)
            self._send("begin")
            yield
        except Refused:
            self._send("idle")
            raise
        else:
            self._send("idle")
        finally:
            while self._connections:
                self._connections.pop().close()

    def step(self, done: int, total: int) -> None:
        self._send(f"step {done} {total}")

    def check(self) -> None:
        """Raises MemberLost if one has left. They send nothing else."""
        if self._connections and select.select(self._connections, [], [], 0)[0]:
            raise MemberLost("another member has lost its part of the engine")

    def _gather(self, run: gangrun.Run) -> None:
        if run.world == 1:
            return
        with _listen(int(run.env["MASTER_PORT"])) as listener:
            while len(self._connections) < run.world - 1 and not run.cancelled:
                with contextlib.suppress(TimeoutError):
                    self._admit(listener.accept()[0], _greeting(run))

    def _admit(self, connection: socket.socket, greeting: bytes) -> None:
        connection.settimeout(_SOCKET_SECONDS)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(OSError), connection.makefile("rb") as lines:
            if lines.readline(len(greeting)) == greeting:
                self._connections.append(connection)
                return
        connection.close()

    def _send(self, line: str) -> None:
        for connection in self._connections:
            with contextlib.suppress(OSError):  # check reports it
                connection.sendall(f"{line}\n".encode())


def follow(run: gangrun.Run, lane: Lane, check_engine: Callable[[], None]) -> None:
    """Serves a run on another member than 0. It returns only if the engine is idle, even after a cancel."""
    connection = _join(run)
    if connection is None:
        return
    progress = Progress(run)
    has_begun = False
    with connection:
        for line in _receive(connection, run, lane, check_engine):
            match line.split():
                case ["begin"]:
                    has_begun = True
                case ["step", done, total]:
                    progress.report(int(done), int(total))
                case ["idle"]:
                    return
    if has_begun:
        raise MemberLost("member 0 has lost its part of the engine")


def _join(run: gangrun.Run) -> socket.socket | None:
    """Returns None if the run is cancelled first. Member 0 has not begun then, because it waits for all."""
    host = run.env["MASTER_ADDR"]
    port = int(run.env["MASTER_PORT"])
    deadline = time.monotonic() + _JOIN_SECONDS
    while not run.cancelled:
        try:
            connection = socket.create_connection((host, port), _SOCKET_SECONDS)
            connection.sendall(_greeting(run))
        except OSError as e:
            if time.monotonic() > deadline:
                raise MemberLost(f"cannot reach member 0 at {host}, port {port}, for {_JOIN_SECONDS}s: {e}") from None
            time.sleep(_POLL_SECONDS)
        else:
            return connection
    return None


def _receive(connection: socket.socket, run: gangrun.Run, lane: Lane, check_engine: Callable[[], None]) -> Iterator[str]:
    """Yields member 0's lines until it closes the connection."""
    connection.settimeout(_POLL_SECONDS)
    unfinished = ""
    stop_by = math.inf
    while True:
        try:
            received = connection.recv(4096)
        except TimeoutError:
            check_engine()
        except OSError:
            return
        else:
            if not received:
                return
            *lines, unfinished = (unfinished + received.decode()).split("\n")
            yield from lines
        if run.cancelled:
            stop_by = min(stop_by, time.monotonic() + lane.abort_seconds)
        if time.monotonic() > stop_by:
            raise EngineFailed(f"killed the engine, which did not stop within {lane.stop_seconds:g}s (stop_timeout)")


def _greeting(run: gangrun.Run) -> bytes:
    return f"{run.gang}/{run.attempt}\n".encode()


def _listen(port: int) -> socket.socket:
    has_ipv6 = socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if has_ipv6 else socket.AF_INET
    listener = socket.create_server(("", port), family=family, dualstack_ipv6=has_ipv6)
    listener.settimeout(_POLL_SECONDS)
    return listener
