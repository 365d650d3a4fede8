"""A fake agent, and an environment in which the package runs the binary in .bin against it."""

from __future__ import annotations

import json
import os
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from gangd import _waiter

SOURCES = Path(__file__).resolve().parents[1]


class Agent(ThreadingHTTPServer):
    """Accepts every submission. Gangs whose ID starts with "slow" run until released is set, and others have succeeded."""

    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[str] = []
        self.submitted: list[Any] = []
        self.watching = threading.Event()
        self.released = threading.Event()

    def gang(self, gang_id: str) -> dict[str, Any]:
        running = gang_id.startswith("slow") and not self.released.is_set()
        warning = "two members wrote model.pt" if gang_id.startswith("warned") else ""
        return {"id": gang_id, "state": "running" if running else "succeeded", "output_warning": warning}


class Handler(BaseHTTPRequestHandler):
    server: Agent

    def do_POST(self) -> None:
        self.server.requests.append(self.path)
        self.server.submitted.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.respond(200, {"gangs": [{"id": "train-00000000", "state": "queued"}]})

    def do_GET(self) -> None:
        self.server.requests.append(self.path)
        gang_id = self.path.removeprefix("/v1/gangs/").removesuffix("/events")
        if gang_id.startswith("deleted"):
            self.respond(404, {"error": {"code": "not_found", "message": "no such gang"}})
        elif self.path == "/v1/registry/models":
            self.respond(200, {"models": [{"name": "m"}]})
        elif self.path.endswith("/events"):
            self.send_events(gang_id)
        elif "prefix=" in self.path:
            self.respond(200, {"gangs": [self.server.gang(self.path.rpartition("prefix=")[2])]})
        else:
            self.respond(200, self.server.gang(gang_id))

    def respond(self, status: int, body: object) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def send_events(self, gang_id: str) -> None:
        self.send_response(200)
        self.end_headers()
        if self.server.gang(gang_id)["state"] == "running":
            self.server.watching.set()
            self.server.released.wait()
        self.wfile.write(f"event: done\ndata: {json.dumps(self.server.gang(gang_id))}\n\n".encode())

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture(autouse=True)
def agent(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Agent]:
    with Agent() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        monkeypatch.chdir(tmp_path)
        monkeypatch.setenv("HOME", str(tmp_path.parent / "home"))
        monkeypatch.setenv("PATH", str(SOURCES.parents[1] / ".bin"), prepend=os.pathsep)
        monkeypatch.setenv("GANGD_ADDR", server.address)
        monkeypatch.setenv("GANGD_TOKEN", "token")
        yield server
        _waiter._stop_all()
        _waiter._forget_all()
        server.released.set()
        server.shutdown()


@pytest.fixture
def processes(monkeypatch: pytest.MonkeyPatch) -> list[subprocess.Popen]:
    """The processes that the test has started."""
    started = []

    class RecordedPopen(subprocess.Popen):
        def __init__(self, *args: Any, **options: Any) -> None:
            super().__init__(*args, **options)
            started.append(self)

    monkeypatch.setattr(subprocess, "Popen", RecordedPopen)
    return started
