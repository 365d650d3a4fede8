"""gangd.run sends what the equivalent command line sends."""

from __future__ import annotations

import inspect
import pickle
import re
import shlex
import socket
import subprocess
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from conftest import Agent

import gangd


def test_every_option_of_the_cli_is_a_keyword() -> None:
    usage = subprocess.run(["gangd", "run", "-h"], capture_output=True, text=True, check=True).stdout
    options = {option.replace("-", "_") for option in re.findall(r"^  -([a-z-]+)", usage, re.MULTILINE)}
    # These choose what the command does with its terminal. Run.download replaces -o.
    options -= {"detach", "json", "print", "t", "o"}
    keywords = {{"input": "inputs", "label": "labels", "volume": "volumes"}.get(option, option) for option in options}
    assert set(inspect.signature(gangd.run).parameters) == {"command", *keywords}


@pytest.mark.parametrize(
    "keywords, options",
    [
        ({}, ""),
        (
            dict(gpus=16, nodes=2, processes="gpu", gpu="H100", gpu_memory="80GB", memory=64 * 2**30, cpu=4000, infra_retries=0),
            "-gpus 16 -nodes 2 -processes gpu -gpu H100 -gpu-memory 80GB -memory 65536MiB -cpu 4000 -infra-retries 0",
        ),
        (
            dict(nodes=["a", "b"], gpus_per_node=4, max_run=timedelta(days=2), estimate=90, checkpoint=True, array=1000),
            "-nodes a,b -gpus-per-node 4 -max-run 172800.000000s -estimate 90.000000s -checkpoint -array 0-999:1",
        ),
        (
            dict(env={"SEED": 1, "EMPTY": ""}, labels={"lr": 0.5}, volumes={"data": Path("/data")}, array=[7, 1, 2]),
            "-env SEED=1 -env EMPTY= -label lr=0.5 -volume data:/data -array 1,2,7",
        ),
        (
            dict(env="HOME", secret_env=["HOME2"], volumes=["a:/a:rw"], work_dir=Path("/work"), project=False, image="python"),
            "-env HOME -secret-env HOME2 -volume a:/a:rw -work-dir /work -project= -image python",
        ),
        (
            dict(name="n", tier="background", tenant="t", template="x", setup="pip install 'a b'", model="m"),
            """-name n -tier background -tenant t -template x -setup "pip install 'a b'" -model m""",
        ),
    ],
)
def test_keywords_equal_options(agent: Agent, monkeypatch: pytest.MonkeyPatch, keywords: dict[str, Any], options: str) -> None:
    monkeypatch.setenv("HOME2", "secret")
    gangd.run(["echo", Path("train.py"), "-h", 3e-4], **keywords)
    subprocess.run(["gangd", "run", "-detach", *shlex.split(options), "--", "echo", "train.py", "-h", "0.0003"], check=True)
    from_python, from_cli = agent.submitted
    assert from_python == from_cli


def test_secrets_reach_only_the_agent(agent: Agent, processes: list[subprocess.Popen]) -> None:
    gangd.run(["true"], secret_env={"KEY": "first-secret"}, image="private", image_auth=("me", "second-secret"))
    with pytest.raises(gangd.UsageError):
        gangd.run(["true"], secret_env=["KEY=third-secret"])
    assert "first-secret" in str(agent.submitted) and "second-secret" in str(agent.submitted)
    assert "-secret" not in str([process.args for process in processes]).replace("-secret-env", "")


@pytest.mark.parametrize("keywords", [{"gpus": 0}, {"max_run": "soon"}, {"gpu_memory": 80}, {"array": []}])
def test_invalid_options_are_usage_errors(keywords: dict[str, Any], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(gangd.UsageError) as raised:
        gangd.run(["true"], **keywords)
    assert raised.value.code == "invalid_parameter"
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("command", ["python train.py", ["python", None]])
def test_a_command_is_a_list_of_values(command: Any) -> None:
    with pytest.raises(TypeError):
        gangd.run(command)


def test_a_project_with_a_credential_is_refused() -> None:
    Path(".env").write_text("HF_TOKEN=hf_" + "aB3" * 12)
    with pytest.raises(gangd.Refused, match=".env"):
        gangd.run(["true"])


def test_an_unreachable_cluster() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with pytest.raises(gangd.Unreachable) as raised:
            gangd.get("train", address=f"http://127.0.0.1:{unused.getsockname()[1]}")
    assert pickle.loads(pickle.dumps(raised.value)).code == "unreachable"  # as in a process pool
