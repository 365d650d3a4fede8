"""The connection to the keeper. See internal/node/runner/message.go."""

from __future__ import annotations

import json
import socket
import struct
import threading
from typing import Any

from ._errors import ProtocolError

PROTOCOL = 1
MAX_LINE = 1 << 20  # bytes of a message, with its newline
CONNECT_SECONDS = 5
SEND_SECONDS = 10  # a keeper that reads nothing for this long is considered dead
LEAVE_SECONDS = 5  # how long a run may take to end once the keeper is gone


class Keeper:
    """The socket. Several threads may send; one receives."""

    def __init__(self, path: str) -> None:
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self._socket.settimeout(CONNECT_SECONDS)
        self._socket.connect(path)
        self._socket.settimeout(None)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", SEND_SECONDS, 0))
        self._lines = self._socket.makefile("rb")
        self._sending = threading.Lock()

    def send(self, kind: str, **fields: Any) -> None:
        line = json.dumps({"type": kind, **fields}).encode() + b"\n"
        with self._sending:
            self._socket.sendall(line)

    def receive(self) -> dict[str, Any]:
        line = self._lines.readline(MAX_LINE + 1)
        if not line:
            raise EOFError("connection closed")
        if len(line) > MAX_LINE:
            raise ProtocolError(f"a line of more than {MAX_LINE} bytes")
        try:
            message = json.loads(line)
        except ValueError as e:
            raise ProtocolError(f"invalid JSON: {e}") from e
        if not isinstance(message, dict):
            raise ProtocolError("expected a JSON object")
        return message
