"""One engine on several members, each with an adapter and a keeper of its own."""

import os
import signal
import socket
from pathlib import Path

import pytest

from .keeper import PATIENCE, shape_of, shipped, wait_for

CONFIG = shipped("sglang-multi-node")


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def place(member, members, port):
    return {
        "GROUP_RANK": str(member), "GROUP_WORLD_SIZE": str(members), "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(port),
        "GANGD_GPUS_PER_NODE": "8", "GANGD_PRIVATE_NETWORK": "",
    }


class Gang:
    def __init__(self, start, members, **env):
        port = free_port()
        self.lanes = [start(CONFIG, wait=False, **place(member, members, port), **env) for member in range(members)]
        self.answers("ready")

    def start(self, only=None, **params):
        """Members outside `only` never get the run, as when gangd stops a gang while it starts."""
        self.port = free_port()
        env = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(self.port)}
        for rank, lane in enumerate(self.lanes):
            if only is None or rank in only:
                lane.start({"rank": rank, "world": len(self.lanes), "env": env}, **params)
            else:
                lane.attempt += 1

    def answers(self, *kinds):
        return [lane.until(*kinds) for lane in self.lanes]

    def video(self, **params):
        self.start(**params)
        first, *others = self.answers("result")
        assert not [answer for answer in others if "path" in answer]
        assert shape_of(first["path"]) == (64, 48, 9)
        return Path(first["path"]).read_bytes()

    def assert_warm(self):
        assert self.video()
        assert [len(lane.recorded("starts")) for lane in self.lanes] == [1] * len(self.lanes)


def assert_cancelled_warm(answer):
    assert (answer["class"], answer.get("retire")) == ("cancelled", None)


@pytest.mark.parametrize("members", [1, 2, 4])
def test_all_members_render_and_stay_warm(start, members):
    gang = Gang(start, members)
    assert gang.video(prompt="my secret plan") == gang.video(prompt="my secret plan")
    for member, lane in enumerate(gang.lanes):
        [engine] = lane.recorded("starts")
        assert (engine["node"], engine["gpus"]) == (member, 8 * members)
        assert bool(lane.recorded("requests")) == (member == 0)
    steps = [[message["i"] for message in lane.heard if message["type"] == "step"] for lane in gang.lanes]
    assert steps == [steps[0]] * members


def test_cancel_is_answered_only_when_the_engine_is_idle(start):
    gang = Gang(start, 3)
    gang.start(prompt="my endless secret")
    gang.answers("step")
    for lane in reversed(gang.lanes):
        lane.send("cancel")
    for lane in reversed(gang.lanes):
        assert_cancelled_warm(lane.until("error"))
        assert not (gang.lanes[0].dir / "busy").exists()
    gang.assert_warm()
    assert not [lane for lane in gang.lanes if "secret" in lane.log]


@pytest.mark.parametrize("started", [{0}, {1}, {0, 1}])
def test_cancel_before_all_have_the_run(start, started):
    gang = Gang(start, 3)
    gang.start(only=started)
    for rank in started:
        gang.lanes[rank].send("cancel")
    for rank in started:
        assert not gang.lanes[rank].until("error", "result").get("retire")
    assert not gang.lanes[0].recorded("requests")
    gang.assert_warm()


def test_refusal_keeps_all_members_warm(start):
    gang = Gang(start, 2)
    gang.start(prompt="refuse")
    assert gang.lanes[0].until("error")["class"] == "bad_params"
    assert not gang.lanes[1].until("result").get("retire")
    gang.assert_warm()


@pytest.mark.parametrize("victim", [0, 2])
def test_loss_of_one_member_ends_the_engine_on_all(start, victim):
    gang = Gang(start, 3)
    gang.start(prompt="my endless secret")
    gang.answers("step")
    os.kill(gang.lanes[victim].recorded("starts")[0]["pid"], signal.SIGKILL)
    for member, (lane, error) in enumerate(zip(gang.lanes, gang.answers("error"), strict=True)):
        assert error["class"] == ("engine_failed" if member == victim else "peer_lost")
        assert error["retryable"] and error["retire"]
        assert not lane.survivors() and "secret" not in lane.log


def test_engine_that_does_not_stop_is_killed_on_all_members(start):
    gang = Gang(start, 2, GANGD_STOP_TIMEOUT_MS="400")
    gang.start(prompt="held")
    gang.answers("step")
    for lane in gang.lanes:
        lane.send("cancel")
    for lane in gang.lanes:
        assert lane.until("error")["retire"] and not lane.survivors()


def test_idle_member_whose_engine_dies_closes_its_lane(start):
    lane = Gang(start, 2).lanes[1]
    os.kill(lane.recorded("starts")[0]["pid"], signal.SIGKILL)
    assert lane.process.wait(PATIENCE) == 1


def test_member_of_an_earlier_attempt_does_not_count(start):
    gang = Gang(start, 2)
    gang.start(only={0})
    with socket.socket() as stale:
        wait_for(lambda: stale.connect_ex(("127.0.0.1", gang.port)) == 0)
        stale.sendall(b"g/0\n")
        assert stale.recv(1) == b""
    gang.lanes[0].send("cancel")
    assert_cancelled_warm(gang.lanes[0].until("error"))


@pytest.mark.parametrize("placeholder", ["{node_rank}", "{rendezvous}"])
def test_engines_that_could_not_find_each_other_are_not_started(start, placeholder):
    lane = start(CONFIG.replace(placeholder, "0"), **place(1, 2, 1024))
    assert placeholder in lane.loaded["message"] and not lane.recorded("starts")


def test_template_without_load_together_is_refused_before_the_load(start):
    lane = start(CONFIG)
    assert "load_together" in lane.loaded["message"] and not lane.recorded("starts")
