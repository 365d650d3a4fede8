"""Pipelines whose weights accelerate or diffusers keep in host RAM. The CPU stands in for the GPU."""

import os
import unittest
from unittest import mock

import accelerate
import pytest
import torch
from diffusers.hooks import group_offloading

import gangrun
from gangrun._executor import Executor
from gangrun._isolation.state import ModelState
from gangrun._parking.weights import move_to_gpu

from ..direct import DirectRun, Process, execute
from ..lane import Lane
from .test_isolation import sample, wan

CPU = torch.device("cpu")


def offload_models(pipe):
    pipe.enable_model_cpu_offload(device="cpu")


def offload_sequentially(pipe):
    """diffusers would name the device cpu:0, on which accelerate turns parameters into plain tensors."""
    offload = accelerate.cpu_offload
    with mock.patch("accelerate.cpu_offload", lambda model, _device, **options: offload(model, CPU, **options)):
        pipe.enable_sequential_cpu_offload(device="cpu")


def offload_groups(pipe, **options):
    for model in (pipe.text_encoder, pipe.transformer, pipe.vae):
        group_offloading.apply_group_offloading(model, CPU, **options or {"offload_type": "leaf_level"})


def offload_blocks(pipe):
    offload_groups(pipe, offload_type="block_level", num_blocks_per_group=1)


def offload_with_prefetch(pipe):
    """Adds the hooks of use_stream=True, which needs a GPU. They trace the first forward pass, and then remove themselves."""
    offload_groups(pipe)
    leaf = pipe.transformer.proj_out._diffusers_hook.get_hook("group_offloading")
    group = group_offloading.ModuleGroup([], CPU, CPU, offload_leader=pipe.transformer, onload_leader=pipe.transformer)
    group_offloading._apply_lazy_group_offloading_hook(pipe.transformer, group, config=leaf.config)


@pytest.fixture(params=[offload_models, offload_sequentially, offload_groups, offload_blocks, offload_with_prefetch])
def pipe(request):
    pipe = wan()
    request.param(pipe)
    return pipe


@pytest.fixture
def wake(monkeypatch):
    """Returns the default wake on an imitated GPU. It returns the IDs of the tensors that it has copied."""
    tensors, to = [], torch.Tensor.to

    def record(tensor, device, *args, **kwargs):
        if device != torch.device("cuda", 0):
            return to(tensor, device, *args, **kwargs)
        tensors.append(tensor)
        return tensor

    def copy(loaded):
        with mock.patch.multiple(torch.cuda, is_available=lambda: True, device_count=lambda: 1):
            with mock.patch("torch.Tensor.to", record):
                move_to_gpu(loaded)
        return set(map(id, tensors))

    monkeypatch.delenv("LOCAL_RANK", raising=False)
    return copy


@pytest.fixture
def case():
    case = unittest.TestCase()
    yield case
    case.doCleanups()


def attempt(pipe, render=sample, **params):
    """Returns the fields of the attempt's last message."""
    return execute(lambda _, run: render(pipe, run), params=params).send.call_args.kwargs


def test_wake_copies_nothing(pipe, wake):
    assert not wake(pipe)


def test_wake_copies_the_rest_of_a_partly_offloaded_model(wake):
    model = torch.nn.Sequential(torch.nn.Sequential(torch.nn.Linear(2, 2)), torch.nn.Linear(2, 2))
    model.scale = torch.nn.Parameter(torch.ones(1))
    accelerate.cpu_offload_with_hook(model[0], CPU)
    assert wake(model) == set(map(id, [model.scale, *model[1].parameters()]))


def test_stop_keeps_the_lane_and_the_next_result(pipe):
    want = attempt(wan())["path"]
    for _ in range(2):
        answer = attempt(pipe, end="bad_params")
        assert (answer["class"], answer.get("retire")) == ("bad_params", None)
        assert attempt(pipe)["path"] == want


def test_successful_run_is_no_change(pipe):
    before = ModelState([pipe])
    with DirectRun() as run:
        sample(pipe, run)
    after = ModelState([pipe])
    assert not after.incomplete
    assert after.values == before.values


def test_no_inspection_between_successful_runs(pipe):
    process = Process(pipe, sample)
    for _ in range(2):
        assert "path" in process.run()
    assert process.inspections == 0
    assert "retire" not in process.run(params={"end": "bad_params"})


def test_stop_inside_a_layer(pipe):
    """The layer's weights are on the GPU, and its hook has not had the chance to offload them."""
    devices = [parameter.device for parameter in pipe.transformer.parameters()]

    def render(pipe, run):
        linear = torch.nn.functional.linear

        def stop_at_the_output(x, weight, bias=None):
            if weight is pipe.transformer.proj_out.weight:
                raise gangrun.Cancelled
            return linear(x, weight, bias)

        with mock.patch("torch.nn.functional.linear", stop_at_the_output):
            return sample(pipe, run)

    answer = attempt(pipe, render)
    assert (answer["class"], answer.get("retire")) == ("cancelled", None)
    assert [parameter.device for parameter in pipe.transformer.parameters()] == devices
    assert attempt(pipe)["path"] == attempt(wan())["path"]


@pytest.mark.parametrize("offload", [offload_models, offload_blocks])
def test_weights_leave_the_gpu_after_the_answer(offload):
    pipe = wan()
    offload(pipe)
    direct = DirectRun()
    answered_at_each_move = []

    def stop(*_):
        raise gangrun.Cancelled

    executor = Executor(stop, "", "all", in_lane=True)
    executor.activate(pipe, "")
    apply = torch.nn.Module._apply

    def record(module, *args, **kwargs):
        if module is pipe.transformer.blocks[0]:
            answered_at_each_move.append(direct.attempt.ended)
        return apply(module, *args, **kwargs)

    with mock.patch("torch.nn.Module._apply", record):
        executor.execute(direct.attempt, direct.writer)
    assert answered_at_each_move == [True]


def test_offloading_in_the_wake_of_a_lane_that_parks(case):
    lane = Lane(case, lambda: gangrun.serve(lambda _: wan(), sample, wake=offload_models))
    first, second = lane.load("first"), lane.load("second")
    lane.wake(first)
    want = lane.run()
    lane.start(end="bad_params")
    assert "retire" not in lane.expect("error")[0]
    lane.wake(second)
    lane.wake(first)
    assert lane.run() == want


def test_merged_adapter_closes_the_lane(pipe):
    def merge(pipe, _):
        layer = pipe.transformer.blocks[0].attn1.to_q
        weight = layer._hf_hook.weights_map["weight"] if layer.weight.is_meta else layer.weight
        weight.data += 0.01
        raise gangrun.Cancelled

    assert attempt(pipe, merge)["retire"]


def test_replaced_forward_closes_the_lane(pipe):
    def patch(pipe, _):
        pipe.transformer.forward = lambda *args, **kwargs: None
        raise gangrun.Cancelled

    assert attempt(pipe, patch)["retire"]


def test_groups_on_disk(tmp_path):
    pipe = wan()
    offload_groups(pipe, offload_type="leaf_level", offload_to_disk_path=str(tmp_path))
    assert os.listdir(tmp_path)
    assert "retire" not in attempt(pipe, end="bad_params")


def test_resume(pipe, tmp_path):
    first = DirectRun(checkpoint_dir=str(tmp_path), checkpoint_at=1)
    with first as run:
        want = sample(pipe, run)
    with DirectRun(resume={"step": 1, "shards": [{"rank": 0, "path": first.sent("checkpoint")[0]["path"]}]}) as run:
        assert sample(pipe, run) == want
