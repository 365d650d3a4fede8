"""Python runs a signal's handler only once the main thread wakes. It sleeps on if the signal comes just before it blocks, or
reaches another thread, as here."""

import ctypes
import signal
import sys
import tempfile

import psutil
import pytest

import gangrun

from ..direct import ORDER
from ..rank import Rank
from .keeper import PATIENCE, shipped, wait_for


def terminate_through_another_thread(pid):
    process = psutil.Process(pid)
    wait_for(lambda: all(psutil.Process(t.id).status() == psutil.STATUS_SLEEPING for t in process.threads()))
    thread = next(t.id for t in process.threads() if t.id != pid)
    assert ctypes.CDLL(None).tgkill(pid, thread, signal.SIGTERM) == 0


def test_idle_adapter_exits_with_its_engine(start):
    lane = start(shipped("sglang"))
    terminate_through_another_thread(lane.process.pid)
    assert lane.process.wait(PATIENCE) == 128 + signal.SIGTERM and not lane.survivors()


@pytest.mark.parametrize("holds", [False, True])
def test_waiting_runner_calls_its_handler(monkeypatch, request, holds):
    def program(path):
        monkeypatch.setenv("GANGD_RUNNER_SOCKET", path)
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
        gangrun.serve(lambda: None, lambda _, run: run.step(1, 2, None))

    directory = tempfile.TemporaryDirectory()  # tmp_path can be too long for a Unix socket
    request.addfinalizer(directory.cleanup)
    rank = Rank(f"{directory.name}/socket", program)
    request.addfinalizer(rank.close)
    rank.until("ready")
    if holds:
        rank.send("run", **ORDER, checkpoint_at=1, hold=True)
        rank.until("checkpoint")
    terminate_through_another_thread(rank.process.pid)
    rank.process.join(PATIENCE)
    assert rank.process.exitcode == 7
