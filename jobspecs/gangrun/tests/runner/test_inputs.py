"""In every family, each input changes the video, or the client gets a notice or a refusal."""

import dataclasses
import functools
import hashlib
import io
import logging
import pathlib
import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple
from unittest import mock

import diffusers
import numpy
import pytest
import safetensors.torch
import torch
from PIL import Image

import gangrun
from gangrun.diffusers import render, tiny_model
from gangrun.diffusers.params import OWN, SCHEDULES

from ..direct import DirectRun
from . import models
from .harness import load

MODEL_BLOCKS = pathlib.Path(__file__).parents[3] / "diffusers/models.videos.hcl"
IMAGES = ("image", "last_frame")  # their values are colours
# What the video service sends if the client chooses nothing but a prompt.
REQUEST = {"prompt": "a cat", "seed": 1, "width": 32, "height": 32, "frames": 5, "fps": 8, "steps": 3}
LONG_PROMPT = "boat" * 300 + " zebra"  # tiny tokenizers have a token for each letter


class Family(NamedTuple):
    build: Callable[[], diffusers.DiffusionPipeline] | None = None  # None for a kind of tiny_model.py
    request: dict[str, Any] = {}  # what its model block adds
    takes: tuple[str, ...] = ()  # of OPTIONAL_INPUTS


COMMON = ("lora", "step_cache")
FAMILIES = {
    "wan-lora": Family(takes=COMMON),
    "wan-ti2v": Family(takes=(*COMMON, "image")),
    "wan22-i2v": Family(functools.partial(tiny_model.wan, image_to_video=True), {"image": "red"}, (*COMMON, *IMAGES)),
    "wan21-i2v": Family(models.wan21_from_image, {"image": "red"}, (*COMMON, "image")),
    "wan21-flf2v": Family(models.wan21_from_two_images, {"image": "red", "last_frame": "red"}, (*COMMON, *IMAGES)),
    "ltx": Family(takes=(*COMMON, "image")),
    "ltx-two-stage": Family(None, {"two_stage": True}, (*COMMON, *IMAGES, "two_stage")),
    "ltx2": Family(None, {"max_sequence_length": 128}, (*COMMON, "image", "sigmas")),
    "chronoedit": Family(models.chronoedit, {"image": "red"}, ("lora", "image")),
    "cogvideox": Family(takes=COMMON),
    "cogvideox-i2v": Family(models.cogvideox_from_image, {"image": "red"}, (*COMMON, "image")),
    "hunyuan": Family(takes=(*COMMON, "sigmas")),
    "skyreels": Family(None, {"base_num_frames": 9, "overlap_history": 5}, ("lora", *IMAGES)),
    "mochi": Family(models.mochi, takes=("lora",)),
}
# Another value for each input.
UNIVERSAL_INPUTS = {
    "prompt": "a dog", "negative_prompt": "blurry", "seed": 2, "steps": 4, "guidance_scale": 9, "width": 34, "height": 34,
    "frames": 4, "fps": 12,
}
OPTIONAL_INPUTS = {
    "image": "blue", "last_frame": "blue", "lora": "style", "step_cache": "taylorseer disable_cache_before_step=1",
    "sigmas": [1, 0.9, 0.2], "timesteps": [1000, 900, 200], "two_stage": True,
}
# What an optional input is compared with, if not with its absence. Without an image, another pipeline may run.
BEFORE = {"image": {"image": "red"}, "last_frame": {"image": "red", "last_frame": "red"}, "two_stage": {"two_stage": False}}
# Each is used only together with another input.
DEPENDENT_INPUTS = {"lora_scale": (0.5, "lora"), "refine_steps": (5, "two_stage"), "refine_strength": (0.2, "two_stage")}


@dataclasses.dataclass
class Outcome:
    video: str  # a digest of the frames, their rate and the sound
    notices: list[tuple[str, str]]
    checkpoints: list[dict[str, Any]]


class Model:
    """A loaded model, which renders changes of its family's request."""

    def __init__(self, name: str, family: Family, directory: pathlib.Path) -> None:
        self.name = name
        self.family = family
        self.directory = directory
        if family.build:
            family.build().save_pretrained(directory)
        else:
            tiny_model.save(name, str(directory))
        self.loaded = load(directory)
        save_lora_for_all_experts(self.loaded.pipe, directory / "loras")
        for colour in ("red", "blue"):
            Image.new("RGB", (32, 32), colour).save(directory / f"{colour}.png")
        self.plain = self.render()

    def render(self, order: dict[str, Any] | None = None, **changes: Any) -> Outcome:
        request = REQUEST | self.family.request | changes
        params = {name: value for name, value in request.items() if name not in IMAGES}
        inputs = {name: f"{self.directory}/{request[name]}.png" for name in IMAGES if request.get(name)}
        direct = DirectRun(output_dir=str(self.directory), checkpoint_dir=str(self.directory), params=params, inputs=inputs,
                           **order or {})
        with direct as run, mock.patch.object(render, "write_video") as write:
            render.render(self.loaded, run)
        _, frames, fps, sound = write.call_args.args
        pictures = numpy.stack(list(frames))
        digest = hashlib.sha256(repr((pictures.shape, fps)).encode())
        digest.update(pictures.tobytes())
        digest.update(sound.samples.tobytes() if sound else b"")
        notices = [(warning["class"], warning["message"]) for warning in direct.sent("warning")]
        return Outcome(digest.hexdigest(), notices, direct.sent("checkpoint"))

    def assert_resumes(self, step: int, **changes: Any) -> Outcome:
        whole = self.render({"checkpoint_at": step}, **changes)
        shard = {"rank": 0, "path": whole.checkpoints[0]["path"]}
        resumed = self.render({"resume": {"step": step, "shards": [shard]}}, **changes)
        assert (resumed.video, resumed.notices) == (whole.video, whole.notices)
        return whole


def save_lora_for_all_experts(pipe: diffusers.DiffusionPipeline, directory: pathlib.Path) -> None:
    weights = {}
    for path, layer in pipe.transformer.named_modules():
        if path.endswith(".to_v"):
            weights[f"transformer.{path}.lora_A.weight"] = torch.randn(2, layer.in_features) / 4
            weights[f"transformer.{path}.lora_B.weight"] = torch.randn(layer.out_features, 2) / 4
    has_two_experts = len(render.transformers_of(pipe)) == 2
    for name in ("style/high_noise_model", "style/low_noise_model") if has_two_experts else ("style",):
        file = directory / f"{name}.safetensors"
        file.parent.mkdir(parents=True, exist_ok=True)
        safetensors.torch.save_file(weights, file)


@pytest.fixture(scope="module")
def model_named(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], Model]:
    return functools.cache(lambda name: Model(name, FAMILIES[name], tmp_path_factory.mktemp(name)))


@pytest.fixture(params=FAMILIES)
def model(request: pytest.FixtureRequest, model_named: Callable[[str], Model]) -> Model:
    return model_named(request.param)


@pytest.fixture
def read_log(capfd: pytest.CaptureFixture[str], recwarn: pytest.WarningsRecorder) -> Iterator[Callable[[], str]]:
    """Yields a function that returns what a lane's log would have, with the libraries at their most verbose."""
    records = io.StringIO()  # capfd misses the libraries' own handlers, which keep the sys.stderr of their import
    handler = logging.StreamHandler(records)
    levels = {logger: logger.level for logger in map(logging.getLogger, ("diffusers", "transformers"))}
    for logger in levels:
        logger.addHandler(handler)
        logger.setLevel(logging.DEBUG)
    yield lambda: "\n".join([*capfd.readouterr(), records.getvalue(), *(str(warning.message) for warning in recwarn)])
    for logger, level in levels.items():
        logger.removeHandler(handler)
        logger.setLevel(level)


def assert_used(changed: Outcome, before: Outcome) -> None:
    assert changed.video != before.video
    assert changed.notices == []


def assert_ignored(changed: Outcome, before: Outcome, message: str) -> None:
    assert changed.video == before.video
    assert changed.notices == [("input_ignored", message)]


def test_all_shipped_models_and_inputs_are_covered() -> None:
    blocks = MODEL_BLOCKS.read_text()
    assert {*re.findall(r'model "(.+)"', blocks), *tiny_model.KINDS} <= FAMILIES.keys()
    declared = {name.replace("num_inference_steps", "steps") for name in re.findall(r'input "(.+)"', blocks)}
    assert {*declared, *OWN, *SCHEDULES} <= {*UNIVERSAL_INPUTS, *OPTIONAL_INPUTS, *DEPENDENT_INPUTS}


def test_same_request_gives_the_same_video_without_a_notice(model: Model) -> None:
    assert model.plain.notices == []
    assert model.render() == model.plain


@pytest.mark.parametrize("name", UNIVERSAL_INPUTS)
def test_input_changes_the_video(model: Model, name: str) -> None:
    assert_used(model.render(**{name: UNIVERSAL_INPUTS[name]}), model.plain)


@pytest.mark.parametrize("name", OPTIONAL_INPUTS)
def test_optional_input_changes_the_video_or_is_refused(model: Model, name: str) -> None:
    before = dict(BEFORE.get(name, {}))
    if "image" not in model.family.takes:
        before.pop("image", None)
    after = before | {name: OPTIONAL_INPUTS[name]}
    if name in model.family.takes:
        assert_used(model.render(**after), model.render(**before) if before else model.plain)
    else:
        with pytest.raises(gangrun.Error) as refusal:
            model.render(**after)
        assert refusal.value.kind == "bad_params"


@pytest.mark.parametrize("name", DEPENDENT_INPUTS)
def test_dependent_input_changes_the_video_or_gets_a_notice(model: Model, name: str) -> None:
    value, required = DEPENDENT_INPUTS[name]
    if required not in model.family.request:
        assert_ignored(model.render(**{name: value}), model.plain, f"The input {name} has no effect without {required}.")
    if required in model.family.takes:
        base = {required: OPTIONAL_INPUTS[required]}
        assert_used(model.render(**base, **{name: value}), model.render(**base))


def test_negative_prompt_without_guidance(model: Model) -> None:
    scale = "true_cfg_scale" if model.name == "hunyuan" else "guidance_scale"
    off = {scale: 1, "audio_guidance_scale": 1} if model.name == "ltx2" else {scale: 1}
    unguided = model.render(**off, negative_prompt=" ")  # how a client turns off a default
    assert unguided.notices == []
    assert_ignored(model.render(**off, negative_prompt=LONG_PROMPT), unguided,
                   f"The negative prompt has no effect when {scale} is 1 or less.")
    assert_ignored(model.render(**off | {scale: 0.5}), unguided,
                   f"The input {scale} has no effect below 1, so the video is the same as with 1.")


def test_long_prompts_are_reported_and_not_logged(model: Model, read_log: Callable[[], str]) -> None:
    outcome = model.render(prompt=LONG_PROMPT, negative_prompt="fog" * 200 + " zebra")
    assert [kind for kind, _ in outcome.notices] == ["prompt_truncated"] * 2
    assert re.fullmatch(r"The model read only the first \d+ of the prompt's 120\d tokens\.", outcome.notices[0][1])
    assert re.fullmatch(r"The model read only the first \d+ of the negative prompt's 60\d tokens\.", outcome.notices[1][1])
    log = read_log()
    assert "prompt_truncated" in log
    assert not re.search("boatboat|fogfog|zebra", log)


@pytest.mark.parametrize("name", ["wan-lora", "ltx", "ltx2", "hunyuan"])  # each kind of tokenizer and template
def test_reported_tokens_are_those_that_count(model_named: Callable[[str], Model], name: str) -> None:
    model = model_named(name)
    long = model.render(prompt="a" * 600)
    used, total = map(int, re.findall(r"\d+", long.notices[0][1]))
    letters = used - (total - 600)  # T5 begins a word with a token of its own
    assert model.render(prompt="a" * letters + "b" * (600 - letters)).video == long.video
    assert model.render(prompt="a" * (letters - 1) + "b" * (601 - letters)).video != long.video
    assert model.render(prompt="a" * letters).notices == []
    assert len(model.render(prompt="a" * (letters + 1)).notices) == 1


@pytest.mark.parametrize("name, step", [("ltx", 1), ("ltx", 3), ("ltx-two-stage", 4)])  # the last is in the second stage
def test_resumed_run_repeats_its_notices(model_named: Callable[[str], Model], name: str, step: int) -> None:
    outcome = model_named(name).assert_resumes(step, prompt=LONG_PROMPT, negative_prompt="fog", guidance_scale=1)
    assert [kind for kind, _ in outcome.notices] == ["prompt_truncated", "input_ignored"]


def test_prompt_that_the_pipeline_cleans(model_named: Callable[[str], Model]) -> None:
    wan = model_named("wan-lora")
    assert wan.render(prompt="a" + " " * 600 + "cat") == wan.plain
    assert [kind for kind, _ in wan.render(prompt="a  cat " * 100).notices] == ["prompt_truncated"]


def test_prompt_outside_the_vocabulary(model_named: Callable[[str], Model]) -> None:
    ltx = model_named("ltx")
    assert_ignored(ltx.render(prompt="白色的船"), ltx.render(prompt="黑色的猫"),
                   "The prompt consists mostly of characters that the model cannot read.")
    assert ltx.render(prompt="a white boat ⛵").notices == []


def test_hunyuan_has_no_notice_for_what_only_clip_cuts(model_named: Callable[[str], Model], read_log: Callable[[], str]) -> None:
    hunyuan = model_named("hunyuan")
    assert_used(hunyuan.render(prompt="a" * 80 + "zebra"), hunyuan.render(prompt="a" * 80 + "horse"))
    log = read_log()
    assert "CLIP can only handle sequences up to 77 tokens" in log
    assert "zebra" not in log


def test_hunyuan_guidance(model_named: Callable[[str], Model]) -> None:
    hunyuan = model_named("hunyuan")
    assert hunyuan.render(negative_prompt=" ") == hunyuan.plain
    assert_used(hunyuan.render(true_cfg_scale=4), hunyuan.plain)
    blurry = hunyuan.assert_resumes(1, negative_prompt="blurry")
    assert_used(hunyuan.render(negative_prompt="dark"), blurry)
    assert_used(hunyuan.render(negative_prompt="blurry", true_cfg_scale=4), blurry)
    hunyuan.assert_resumes(2, negative_prompt="blurry", step_cache="first_block threshold=9")


def test_guidance_scale_on_a_model_without_that_input(tmp_path: pathlib.Path) -> None:
    model = Model("undistilled", Family(models.undistilled_hunyuan), tmp_path)
    assert model.plain.notices == []
    assert_ignored(model.render(guidance_scale=9), model.plain, "The input guidance_scale has no effect on this model.")


def test_ltx2_guides_its_sound_separately(model_named: Callable[[str], Model]) -> None:
    ltx2 = model_named("ltx2")
    assert_used(ltx2.render(guidance_scale=1, negative_prompt="music"), ltx2.render(guidance_scale=1))


@pytest.mark.parametrize("name, base, change, message", [
    ("hunyuan", {}, {"prompt_2": "a dog"}, "The input prompt_2 has no effect on this model."),
    ("hunyuan", {"true_cfg_scale": 2}, {"negative_prompt_2": "a dog"},
     "The input negative_prompt_2 has no effect on this model."),
    ("wan-lora", {"guidance_scale": 1}, {"guidance_scale_2": 3},
     "The input guidance_scale_2 has no effect when guidance_scale is 1 or less."),
    ("ltx", {}, {"lora": "style", "lora_scale": 0}, "The input lora has no effect when lora_scale is 0."),
])
def test_ignored_input(model_named: Callable[[str], Model], name: str, base: dict[str, Any], change: dict[str, Any],
                       message: str) -> None:
    model = model_named(name)
    assert_ignored(model.render(**base, **change), model.render(**base), message)


@pytest.mark.parametrize("name, changes, message", [
    ("wan21-flf2v", {"last_frame": ""}, "needs a last_frame"),
    ("wan22-i2v", {"last_frame": "blue", "frames": 1}, "at least 2 frames"),
    ("skyreels", {"image": "red", "last_frame": "blue", "frames": 13}, "at most 9 frames"),
])
def test_images_that_would_break_the_pipeline_are_refused(model_named: Callable[[str], Model], name: str,
                                                          changes: dict[str, Any], message: str) -> None:
    with pytest.raises(gangrun.Error, match=message) as refusal:
        model_named(name).render(**changes)
    assert refusal.value.kind == "bad_params"


def test_last_frame_of_chunks_that_overlap_by_one_latent(model_named: Callable[[str], Model]) -> None:
    skyreels = model_named("skyreels")
    request = {"image": "red", "frames": 17, "overlap_history": 4}
    assert_used(skyreels.render(**request, last_frame="blue"), skyreels.render(**request, last_frame="red"))


def test_refusal_does_not_quote_the_prompt(model_named: Callable[[str], Model], read_log: Callable[[], str]) -> None:
    def check_inputs(_: object, prompt: str, **__: Any) -> None:
        raise ValueError(f"unsafe text in the prompt: {prompt}. Please change it.")  # as Cosmos does

    prompt = "a zebra"
    with mock.patch.object(diffusers.LTXPipeline, "check_inputs", check_inputs), pytest.raises(gangrun.Error) as refusal:
        model_named("ltx").render(prompt=prompt)
    assert str(refusal.value).endswith("unsafe text in the prompt: [redacted]. Please change it.")
    log = read_log()
    assert "Traceback" in log
    assert "zebra" not in log
