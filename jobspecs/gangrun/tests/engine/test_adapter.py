"""Stops, failures, and engines without a preset."""

import json
import os
import signal
import subprocess
import sys

import pytest
from PIL import Image

from .keeper import COMMAND, PARAMS, PATIENCE, STANDINS, environment, shape_of, shipped, wait_for

CUSTOM = f"""
command = ["{sys.executable}", "{STANDINS}/custom.py", "{{port}}"]
fields = {{ prompt = "input.text", seed = "input.seed", size = [], frames = [], fps = [], steps = [] }}
inputs.image = "input.picture"
constants.input.quality = "high"
[api]
"""
TASKS = """
submit = "POST /tasks"
status = "GET /tasks/{id}"
content = "GET /tasks/{id}/file"
abort = "PUT /tasks/{id}/stop"
id = "task.number"
state = "task.phase"
progress = "task.done"
progress_max = 1
running = "BUSY"
completed = "DONE"
cancelled = "STOPPED"
"""


@pytest.mark.parametrize("config", [shipped("sglang"), shipped("comfyui"), CUSTOM + TASKS], ids=["sglang", "comfyui", "custom"])
def test_progress_is_relayed_and_a_stop_waits_for_the_step(start, config):
    lane = start(config)
    lane.start(prompt="endless")
    step = lane.until("step")
    assert (step["i"], step["n"]) == (1, 4)
    lane.send("cancel")
    lane.assert_stopped_warm()


@pytest.mark.parametrize("name", ["sglang", "old-sglang", "vllm-omni", "fastvideo", "comfyui"])
def test_engine_that_does_not_stop_is_dead_before_the_answer(start, name):
    lane = start(shipped(name), GANGD_STOP_TIMEOUT_MS="400")
    lane.start(prompt="held")
    wait_for((lane.dir / "busy").exists)
    lane.send("cancel")
    answer = lane.until("error")
    assert not lane.survivors()
    assert answer["class"] == "cancelled" and answer["retire"] and "stop_timeout" in lane.log


@pytest.mark.parametrize(("name", "settings", "prompt", "reason"), [
    ("vllm-omni", "", "fail", "no face found"),
    ("comfyui", "", "fail", "KSampler"),
    ("sglang", "", "sicken, held", "unhealthy"),
    ("fastvideo", "", "garbage", "not a readable video"),
    ("fastvideo", 'video_timeout = "200ms"', "late", "video_timeout"),
])
def test_failure_is_retried_with_a_new_engine(start, name, settings, prompt, reason):
    lane = start(shipped(name, settings))
    error = lane.error(prompt=prompt)
    assert error["retryable"] and reason in error["message"]
    assert not lane.survivors()


@pytest.mark.parametrize("is_first", [True, False])
def test_crash_shows_output_only_to_the_first_gang(start, is_first):
    lane = start(shipped("sglang"))
    if not is_first:
        lane.video(prompt="another tenant's secret")
    assert lane.error(prompt="crash on my secret plan " * 9)["retryable"] and not lane.survivors()
    assert ("CUDA error" in lane.log) == is_first and "secret" not in lane.log


def test_configured_refusals(start):
    lane = start(shipped("comfyui", 'refusals = "no face"'))
    assert lane.error(prompt="fail")["class"] == "bad_params"
    assert lane.video()


def test_estimated_progress_ends_so_that_gangd_detects_a_hang(start):
    lane = start(shipped("fastvideo", 'estimate = "200ms"'))
    lane.start(prompt="held")
    assert [lane.until("stage")["stage"] for _ in range(2)] == ["denoise", "decode"]
    (lane.dir / "release").touch()
    lane.until("result")
    steps = [message["i"] for message in lane.heard if message["type"] == "step"]
    assert steps == sorted(set(steps)) and steps[-1] == 99


def test_checkpoint_order_is_declined(start):
    lane = start(shipped("fastvideo", 'estimate = "1ms"'))
    lane.start({"checkpoint_at": 37, "hold": True}, prompt="held")
    assert "path" not in lane.until("checkpoint")
    lane.send("cancel")
    (lane.dir / "release").touch()
    lane.assert_stopped_warm()


def test_death_while_idle_closes_the_lane(start):
    lane = start(shipped("sglang"))
    os.kill(lane.recorded("starts")[0]["pid"], signal.SIGKILL)
    assert lane.process.wait(PATIENCE) == 1 and "signal 9" in lane.log


def test_drain_ends_the_engine(start):
    lane = start(shipped("sglang", "allow_shared_network = true"), GANGD_PRIVATE_NETWORK="")
    lane.send("drain")
    assert lane.process.wait(PATIENCE) == 0 and not list(lane.dir.glob("gangrun-engine-*"))


def test_missing_model_file_does_not_blame_the_request(start):
    error = start(shipped("comfyui"), GANGD_MODEL_DIR="/empty").error()
    assert error["class"] == "engine_config" and "wan_2.1_vae.safetensors" in error["message"]


def test_unused_gpus_are_refused(start):
    assert "max_gpus" in start(shipped("comfyui"), GANGD_GPUS_PER_NODE="2").error()["message"]


@pytest.mark.parametrize(("config", "env", "reason"), [
    (shipped("sglang"), {"GANGD_PRIVATE_NETWORK": ""}, "private_network = true"),
    (shipped("sglang"), {"LOCAL_WORLD_SIZE": "2"}, 'processes = "node"'),
    (shipped("sglang"), {"GANGD_MODEL_DIR": ""}, "no weights"),
    (shipped("sglang", 'health = "GET /ready"'), {}, "GET /ready with 404"),
    ('preset = "sglang"\ncommand = ["/missing"]', {}, "cannot start '/missing'"),
    ('preset = "sglang"\ncommand = ["true", "{gpu}"]', {}, "unknown placeholder {gpu}"),
    ('preset = "sglang"\ncommand = ["sh", "-c", "exit ${code:-4}"]', {}, "exited with code 4"),
    ('preset = "sglang"\ncommand = ["sh", "-c", "sleep 600"]\nready_timeout = "1ms"', {}, "ready_timeout"),
], ids=lambda value: value if isinstance(value, str) and "\n" not in value else "")
def test_start_errors(start, config, env, reason):
    assert reason in start(config, **env).loaded["message"]


def test_unknown_state_is_not_retried(start):
    error = start(CUSTOM + TASKS.replace("DONE", "OK")).error()
    assert not error["retryable"] and "'DONE' is not in" in error["message"]


def test_synchronous_api_without_a_cluster(tmp_path):
    (tmp_path / "e.toml").write_text(CUSTOM + 'submit = "POST /generate"')
    Image.new("RGB", (8, 8)).save(tmp_path / "a.jpg")
    command = [*COMMAND, "e.toml", "--params", json.dumps(PARAMS), "--input", "image=a.jpg", "--out", "out"]
    subprocess.run(command, cwd=tmp_path, env=environment(tmp_path), check=True, timeout=PATIENCE)
    assert shape_of(tmp_path / "out/video.mp4") == (64, 48, 9)
    got = json.loads((tmp_path / "requests.jsonl").read_text())
    assert got == {"text": "a boat", "seed": 1, "quality": "high", "image": [64, 48]}


def test_invalid_flag_blames_the_configuration(start):
    program = "import argparse; argparse.ArgumentParser().parse_args()"
    error = start(f'preset = "sglang"\ncommand = ["{sys.executable}", "-c", "{program}"]').loaded
    assert error["class"] == "bad_model" and "unrecognized arguments: --model-path" in error["message"]
