"""The work between two successful videos does not grow with the model, and a stop keeps an unchanged model of any size."""

import mmap
import sys
import weakref
from unittest import mock

import diffusers
import pytest
import torch

import gangrun
from gangrun._isolation import sample as sampling
from gangrun._isolation.baseline import MAX_RENEWALS_IN_A_ROW
from gangrun.diffusers import render as runner
from gangrun.diffusers import tiny_model

from ..direct import Process
from .test_isolation import own_loop, sample, wan

GIB = 1 << 30
PARAMS = {"prompt": "a boat", "width": 32, "height": 32, "frames": 9, "steps": 2}


def stop_on_request(_, run):
    if run.params.get("stop"):
        raise gangrun.Cancelled


def untouched_weights(size):
    """Returns a module whose weights take no memory until they are written."""
    memory = mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE)
    model = torch.nn.Module()
    model.weight = torch.nn.Parameter(torch.frombuffer(memory, dtype=torch.float32).view(1024, -1))
    return model


def wan_with_blocks(blocks):
    config = wan().transformer.config
    experts = [diffusers.WanTransformer3DModel.from_config(config, num_layers=blocks) for _ in range(2)]
    return tiny_model.wan(transformer=experts[0], transformer_2=experts[1])


def load_runner(pipe, directory):
    pipe.save_pretrained(directory)
    with mock.patch("gangrun.diffusers.render.gc"):  # a collection takes longer than the load
        return runner.load(gangrun.Model("test", dir=str(directory)))


class CallCounter:
    """Counts the calls of Python functions, which measures work without a clock."""

    def __init__(self):
        self.calls = 0

    def start(self):
        sys.setprofile(self._count)

    def _count(self, _frame, event, _argument):
        self.calls += event == "call"


def stop_counting(*_):
    sys.setprofile(None)


@pytest.mark.parametrize("size", [100 << 20, 4 * GIB])
def test_stop_keeps_a_model_of_any_size_and_reads_only_a_sample(size):
    process = Process(untouched_weights(size), stop_on_request)
    with mock.patch.object(sampling.zlib, "crc32", side_effect=sampling.zlib.crc32) as crc:
        process.run()
        answer = process.run(params={"stop": True})
    assert (answer["class"], answer.get("retire")) == ("cancelled", None)
    bytes_read = [len(call.args[0]) for call in crc.call_args_list]
    assert 0 < max(bytes_read) <= 4 * sampling.SMALL_ELEMENTS


@pytest.mark.parametrize("step_cache, growth", [("off", 1.1), ("first_block", 1.25)])  # each block's cache is reset
def test_work_until_the_first_model_call_hardly_grows_with_the_blocks(step_cache, growth, tmp_path):
    def count_calls(blocks):
        counter = CallCounter()

        def render(loaded, run):
            runner.render(loaded, run)
            if run.attempt == 1:
                counter.start()

        loaded = load_runner(wan_with_blocks(blocks), tmp_path / str(blocks))
        loaded.pipe.text_encoder.register_forward_pre_hook(stop_counting)
        process = Process(loaded, render)
        with mock.patch("gangrun.diffusers.render.write_video"):
            for attempt in (1, 2):
                assert "class" not in process.run(attempt=attempt, params=PARAMS | {"step_cache": step_cache})
        return counter.calls

    assert 0 < count_calls(40) < growth * count_calls(3)


@pytest.mark.parametrize("kind, params", [
    *((kind, {}) for kind in ("wan", "ltx", "ltx2", "hunyuan", "cogvideox", "skyreels")),
    ("wan", {"lora": "anime"}),
    ("wan", {"step_cache": "first_block"}),
])
def test_shipped_runner_needs_no_inspection_between_videos(kind, params, tmp_path, capsys):
    pipe = getattr(tiny_model, kind)()
    tiny_model.save_lora(pipe, tmp_path, "anime")
    process = Process(load_runner(pipe, tmp_path), runner.render)
    with mock.patch("gangrun.diffusers.render.write_video"):
        for width in (32, 64):
            assert "path" in process.run(params=PARAMS | params | {"width": width})
    assert process.inspections == 0
    assert "model_changed" not in capsys.readouterr().err
    answer = process.run(params={"steps": -1})
    assert (answer["class"], answer.get("retire")) == ("bad_params", None)


def test_only_the_run_that_changes_a_model_is_followed_by_an_inspection():
    def render(pipe, run):
        if not pipe.transformer.is_cache_enabled:
            pipe.transformer.enable_cache(diffusers.FirstBlockCacheConfig())
        return sample(pipe, run)

    process = Process(wan(), render)
    for _ in range(3):
        assert "path" in process.run()
        assert process.inspections == 1


def test_handwritten_cache_is_not_followed_by_an_inspection_in_every_run():
    def render(pipe, run):
        pipe.transformer.previous_residual = torch.full((4,), run.attempt)
        return sample(pipe, run)

    process = Process(wan(), render)
    for attempt in range(1, 7):
        assert "path" in process.run(attempt=attempt)
    assert process.inspections == MAX_RENEWALS_IN_A_ROW


def test_step_cache_that_is_enabled_while_every_run_changes_the_model():
    def render(pipe, run):
        pipe.transformer.last_attempt = run.attempt
        if run.attempt == 5:
            pipe.transformer.enable_cache(diffusers.FirstBlockCacheConfig(threshold=100))
        torch.manual_seed(run.params["seed"])
        return own_loop(pipe, run)

    def last_result(seeds):
        process = Process(wan(), render)
        results = [process.run(attempt=attempt, params={"seed": seed}) for attempt, seed in enumerate(seeds, 1)]
        return results[-1]["path"]

    assert last_result([1, 1, 1, 1, 2, 1]) == last_result([1, 1, 1, 1, 1])


def test_step_cache_that_is_added_to_a_model_outside_the_baseline():
    """gangrun's search does not look into weak containers."""
    def render(hidden, run):
        pipe = hidden["pipe"]
        if run.attempt == 2:
            pipe.transformer.enable_cache(diffusers.FirstBlockCacheConfig(threshold=100))
        return sample(pipe, run)

    pipe = wan()
    process = Process(weakref.WeakValueDictionary(pipe=pipe), render)
    process.run(attempt=1)
    fresh = process.run(attempt=2)["path"]
    assert "retire" not in process.run(attempt=3, params={"end": "bad_params", "call": {"prompt": "a fox"}})
    assert process.run(attempt=4)["path"] == fresh
