"""Each field that an engine's configuration maps changes the video, or the client is told."""

from pathlib import Path

import tokenizers
from PIL import Image

from gangrun.engine.config import read_config

from .keeper import PARAMS, shipped

BASE = PARAMS | {"guidance_scale": 5, "negative_prompt": "blur"}
CHANGED = {
    "prompt": "a fox", "negative_prompt": "rain", "seed": 2, "steps": 5, "width": 80, "height": 64, "frames": 13, "fps": 12,
    "guidance_scale": 3, "guidance_scale_2": 3, "true_cfg_scale": 3, "flow_shift": 7, "boundary_ratio": 0.5,
    "enable_teacache": True, "generate_sound": True,
}


def render(lane, inputs=None, **params):
    """Returns the video and the notices."""
    lane.start({"inputs": inputs or {}}, **BASE | params)
    video = Path(lane.until("result")["path"]).read_bytes()
    warnings = [message for message in lane.heard if message["type"] == "warning"]
    assert {warning["class"] for warning in warnings} <= {"input_ignored"}
    return video, [warning["message"] for warning in warnings]


def picture(directory, color):
    Image.new("RGB", (64, 48), color).save(directory / f"{color}.png")
    return {"image": str(directory / f"{color}.png")}


def test_each_field_changes_the_video_or_is_reported(warm):
    names = set(read_config(warm.dir / "engine.toml").fields)
    if "size" in names:
        names = names - {"size"} | {"width", "height"}
    base, notices = render(warm)
    assert (base, []) == render(warm) and not notices
    for name in sorted(names):
        video, notices = render(warm, **{name: CHANGED[name]})
        assert notices == ([f"The model does not use {name}."] if video == base else []), name


def test_the_image_changes_the_video(warm, tmp_path):
    assert render(warm, picture(tmp_path, "red"))[0] != render(warm, picture(tmp_path, "blue"))[0]


def test_negative_prompt_without_guidance_is_reported(warm):
    without, notices = render(warm, guidance_scale=1, negative_prompt=" ")
    assert not notices
    video, [notice] = render(warm, guidance_scale=1)
    assert video == without and "negative_prompt" in notice


def test_dropped_fields_are_reported(start, tmp_path):
    lane = start(shipped("sglang", "fields.negative_prompt = []\ninputs.image = []"))
    without, notices = render(lane, negative_prompt="")
    assert not notices
    assert render(lane, picture(tmp_path, "red")) == (without, ["The model does not use image, negative_prompt."])


def test_cut_prompts_are_reported(start, tmp_path):
    tokenizer = tokenizers.Tokenizer(tokenizers.models.WordLevel({"?": 0, "</s>": 1}, unk_token="?"))
    tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    tokenizer.post_processor = tokenizers.processors.TemplateProcessing("$A </s>", special_tokens=[("</s>", 1)])
    tokenizer.enable_truncation(8)
    (tmp_path / "tokenizer").mkdir()
    tokenizer.save(str(tmp_path / "tokenizer/tokenizer.json"))
    lane = start(shipped("sglang"), GANGD_MODEL_DIR=str(tmp_path))
    lane.start(prompt="secret " * 511, negative_prompt="secret " * 600)
    lane.until("result")
    assert [(message["class"], message["message"]) for message in lane.heard if message["type"] == "warning"] == [
        ("prompt_truncated", "The model read only the first 511 of the negative prompt's 600 tokens."),
    ]
    assert "secret" not in lane.log
