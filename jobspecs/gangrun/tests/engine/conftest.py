import contextlib
import json
import tempfile
from pathlib import Path

import pytest

from .keeper import SHIPPED, Keeper, shipped


@contextlib.contextmanager
def _lane(config, **env):
    # tmp_path can be too long for a Unix socket.
    with tempfile.TemporaryDirectory() as directory, contextlib.closing(Keeper(Path(directory), config, **env)) as keeper:
        yield keeper


@pytest.fixture
def start():
    with contextlib.ExitStack() as lanes:
        yield lambda config, **env: lanes.enter_context(_lane(config, **env))


@pytest.fixture(scope="module", params=["sglang", "vllm-omni", "fastvideo", "comfyui"])
def engine(request):
    return request.param


@pytest.fixture(scope="module")
def warm(engine, tmp_path_factory):
    """One lane of each example, extended by an image input. Tests must leave it warm."""
    if engine == "comfyui":
        nodes = json.loads((SHIPPED / "workflow.json").read_text())
        nodes["first"] = {"class_type": "LoadImage", "inputs": {"image": "example.png"}}
        nodes["latent"]["inputs"]["start_image"] = ["first", 0]
        (path := tmp_path_factory.mktemp("comfyui") / "workflow.json").write_text(json.dumps(nodes))
        config = shipped(engine, 'inputs.image = "first.image"').replace(str(SHIPPED / "workflow.json"), str(path))
    else:
        config = shipped(engine).replace("# inputs.image", "inputs.image")
    with _lane(config, GANGD_GPUS_PER_NODE="1" if engine == "comfyui" else "4") as keeper:
        yield keeper
