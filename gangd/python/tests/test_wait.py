"""Waits share one process, and leave none behind."""

from __future__ import annotations

import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import Agent

import gangd
from gangd import _waiter


def queued(agent: Agent, name: str, count: int = 1) -> list[gangd.Run]:
    return [gangd.Run({"id": f"{name}-{n:08}", "state": "queued"}, agent.address) for n in range(count)]


def test_all_waits_use_one_process_and_one_request_each(agent: Agent, processes: list[subprocess.Popen]) -> None:
    runs = queued(agent, "train", 300)
    assert gangd.wait(iter(runs[:100])) == runs[:100]
    assert [run.wait() for run in runs[100:200]] == runs[100:200]
    with ThreadPoolExecutor(20) as pool:
        assert list(pool.map(gangd.Run.wait, runs)) == runs
    assert {run.state for run in runs} == {"succeeded"}
    assert len(processes) == 1
    assert len(agent.requests) == len(runs)


def test_a_wait_continues_after_a_timeout(agent: Agent, processes: list[subprocess.Popen]) -> None:
    (slow,) = queued(agent, "slow")
    with pytest.raises(gangd.Timeout):
        slow.wait(timeout=0.01)
    assert queued(agent, "quick")[0].wait(timeout=0).state == "succeeded"
    agent.released.set()
    assert slow.wait().state == "succeeded"
    assert [process.args[1] for process in processes].count("wait") == 1


def test_ctrl_c_ends_the_process_and_cancels_nothing(agent: Agent, processes: list[subprocess.Popen]) -> None:
    def interrupt() -> None:
        agent.watching.wait()
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

    (slow,) = queued(agent, "slow")
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job inherits SIG_IGN
    threading.Thread(target=interrupt, daemon=True).start()
    with pytest.raises(KeyboardInterrupt):
        slow.wait()
    signal.signal(signal.SIGINT, previous)
    assert processes[0].returncode is not None
    assert agent.requests == [f"/v1/gangs/{slow.id}/events"]
    agent.released.set()
    assert slow.wait().state == "succeeded"


def test_an_error_affects_only_its_own_wait(agent: Agent) -> None:
    with ThreadPoolExecutor() as pool:
        other = pool.submit(queued(agent, "slow")[0].wait)
        agent.watching.wait()
        with pytest.raises(gangd.NotFound):
            queued(agent, "deleted")[0].wait()
        agent.released.set()
        assert other.result().state == "succeeded"


def test_a_killed_process_fails_the_wait(agent: Agent, processes: list[subprocess.Popen]) -> None:
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(queued(agent, "slow")[0].wait)
        agent.watching.wait()
        processes[0].kill()
        assert isinstance(waiting.exception(), gangd.Error)


def test_an_idle_process_exits(agent: Agent, processes: list[subprocess.Popen], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_waiter, "_LINGER_SECONDS", 0.01)
    queued(agent, "first")[0].wait()
    processes[0].wait(timeout=60)
    assert queued(agent, "second")[0].wait().state == "succeeded"


def test_warnings_reach_the_user(agent: Agent, capsys: pytest.CaptureFixture[str]) -> None:
    queued(agent, "warned")[0].wait()
    assert "two members wrote model.pt" in capsys.readouterr().err
