import json
import re

import pytest

from gangrun.engine.config import read_config
from gangrun.engine.errors import ConfigError
from gangrun.engine.workflow import Workflow

from .keeper import SHIPPED

SGLANG = 'preset = "sglang"\ncommand = ["sglang"]\n'


@pytest.mark.parametrize(("text", "reason"), [
    ("preset = sglang", "line 1"),
    ('preset = ["sglang"]', "one of sglang, vllm-omni, fastvideo, comfyui"),
    ('preset = "sglang"', "command: required"),
    ('preset = "sglang"\ncommand = "sglang serve"', "command: Input should be a valid list"),
    ('preset = "comfyui"\ncommand = ["x"]\n[fields]', "workflow"),
    (SGLANG + "modle = 'x'", "modle: unknown setting"),
    (SGLANG + "estimate = 30", "estimate: must be a duration"),
    (SGLANG + "estimate = '0s'", "greater than 0"),
    (SGLANG + "health = 'GET //elsewhere/'", "health: must be a method and a path"),
    (SGLANG + "refusals = '('", "regular expression"),
    (SGLANG + "api.state = 'a..b'", "api.state"),
    (SGLANG + "api.content = ''", "status requires content"),
    (SGLANG + "args = []", "{port}"),
    (SGLANG + "fields.cfg = 'guidance_scale'", "several fields"),
])
def test_errors_name_the_setting(tmp_path, text, reason):
    (tmp_path / "c").write_text(text)
    with pytest.raises(ConfigError, match=re.escape(reason)):
        read_config(tmp_path / "c")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_file_from_windows(tmp_path, encoding):
    (tmp_path / "c").write_text(SGLANG + "estimate = '1h30m'", encoding=encoding, newline="\r\n")
    assert read_config(tmp_path / "c").estimate == 5400


def workflow(tmp_path, target, **nodes):
    (tmp_path / "w").write_text(json.dumps(json.loads((SHIPPED / "workflow.json").read_text()) | nodes))
    (tmp_path / "c").write_text(f'preset = "comfyui"\ncommand = ["x"]\nworkflow = "w"\nfields.prompt = "{target}"')
    return Workflow(read_config(tmp_path / "c"))


TITLED = {"class_type": "CLIPTextEncode", "inputs": {"text": ""}, "_meta": {"title": "Wan 2.2 Prompt"}}


def test_workflow_targets_by_title(tmp_path):
    nodes = workflow(tmp_path, "Wan 2.2 Prompt.text", positive=TITLED).fill({"Wan 2.2 Prompt.text": "a boat"})
    assert nodes["positive"]["inputs"] == {"text": "a boat"}


@pytest.mark.parametrize(("target", "nodes", "reason"), [
    ("positive.txt", {}, "matches 0"),
    ("Wan 2.2 Prompt.text", {"positive": TITLED, "negative": TITLED}, "matches 2"),
    ("spare.text", {"spare": TITLED}, "no effect"),
    ("sampler.positive", {}, "is a link"),
    ("positive.text", {"nodes": [], "links": []}, "API format"),
    ("positive.text", {"save": TITLED}, "SaveVideo"),
])
def test_workflow_errors(tmp_path, target, nodes, reason):
    with pytest.raises(ConfigError, match=reason):
        workflow(tmp_path, target, **nodes)
