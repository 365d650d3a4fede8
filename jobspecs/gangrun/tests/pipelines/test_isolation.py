"""A video equals that of a fresh process, whatever ran or was stopped before it. Otherwise the process retires."""

import functools
import gc
import hashlib
import os
import tempfile
import time
import unittest
import weakref
from collections.abc import Callable
from typing import Any
from unittest import mock

import diffusers
import numpy
import torch
from torch.distributed.tensor import Shard, distribute_tensor, init_device_mesh

import gangrun
from gangrun._isolation.search import Budget, find_models
from gangrun._isolation.state import ModelState
from gangrun._pipeline.attach import CallConfigs
from gangrun.diffusers import tiny_model
from gangrun.testing import checksum

from ..lane import Lane
from ..rank import PATIENCE

Render = Callable[[Any, gangrun.Run], str]
OTHER = {"prompt": "a fox", "width": 32}
GLOBALS: dict[str, Any] = {}


def wan() -> Any:
    return tiny_model.wan(transformer_2=None, boundary_ratio=None)


def cached() -> Any:
    pipe = wan()
    pipe.transformer.enable_cache(diffusers.FirstBlockCacheConfig(threshold=100))
    return pipe


def digest(tensor: torch.Tensor) -> str:
    return hashlib.sha256(tensor.numpy().tobytes()).hexdigest()


class Trap(torch.overrides.TorchFunctionMode):
    """Ends a run inside an attention layer of its second step, without changing the model."""

    def __init__(self, run: gangrun.Run) -> None:
        self.run = run

    def __torch_function__(self, function: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if function is torch.nn.functional.scaled_dot_product_attention and self.run._writer.done:
            if self.run.params.get("end") == "bad_params":
                raise gangrun.Error("bad_params", "refused")
            if self.run.params.get("end"):
                self.run.stage("trapped")
                time.sleep(PATIENCE)
        return function(*args, **kwargs or {})


def sample(pipe: Any, run: gangrun.Run) -> str:
    arguments = {"prompt": "a boat", "width": 16, "height": 16, "num_frames": 5, "num_inference_steps": 3, "guidance_scale": 1,
                 "max_sequence_length": 8, "output_type": "latent", **run.params.get("call", {})}
    with Trap(run):
        return digest(pipe(**arguments, **run.diffusers(pipe, torch.Generator().manual_seed(1))).frames)


@torch.no_grad()
def own_loop(pipe: Any, run: gangrun.Run) -> str:
    x = torch.randn(1, 16, 1, 2, 4 if "call" in run.params else 2)
    for i in range(3):
        with Trap(run), pipe.transformer.cache_context("cond"):
            x = pipe.transformer(x, torch.tensor([i]), torch.ones(1, 2, 16)).sample
        run.step(i + 1, 3, {"x": x})
    return digest(x)


class IsolationTest(unittest.TestCase):
    def lane(self, loaded: Any, render: Render = sample) -> Lane:
        lane = Lane(self, lambda: gangrun.serve(lambda: loaded, render))
        lane.expect("ready")
        return lane

    def end_early(self, lane: Lane, end: str = "cancelled", retire: bool = False, **params: Any) -> None:
        run = lane.start(end=end, **params)
        if end != "bad_params":
            for rank in lane.ranks:
                while rank.until("stage")["stage"] != "trapped":
                    pass
            lane.send("cancel", **run)
        for answer in lane.expect("error", **{"class": end}):
            self.assertEqual(answer.get("retire", False), retire, lane.log)

    def assert_isolated(self, lane: Lane, **other: Any) -> None:
        fresh = lane.run()
        for end in ("cancelled", "bad_params"):
            self.end_early(lane, end, **other)
            self.assertEqual(lane.run(), fresh, end)
        self.assertNotEqual(lane.run(**other), fresh)
        self.assertEqual(lane.run(), fresh)

    def assert_retires(self, lane: Lane, **params: Any) -> None:
        self.end_early(lane, retire=True, **params)
        lane.start()
        lane.expect("error", retryable=True, **{"class": "draining"})
        self.assertIn("left changes in a model", lane.log)

    def lora(self, pipe: Any) -> Callable[[], None]:
        directory = self.enterContext(tempfile.TemporaryDirectory())
        tiny_model.save_lora(pipe, directory, "a")
        return lambda: pipe.load_lora_weights(f"{directory}/loras", weight_name="a.safetensors", adapter_name="a")

    def test_step_cache_with_a_counter_in_the_program(self) -> None:
        def render(pipe: Any, run: gangrun.Run) -> str:
            GLOBALS["attempt"] = run.attempt
            return sample(pipe, run)

        self.assert_isolated(self.lane(cached(), render), call={"prompt": "a fox"})

    def test_step_cache_preempted(self) -> None:
        pipe = cached()
        lane = self.lane(pipe)
        self.end_early(lane, call=OTHER)
        self.assertEqual(lane.run(), self.lane(pipe).run())
        self.assertEqual(lane.run(call=OTHER), self.lane(pipe).run(call=OTHER))

    def test_step_cache_in_own_loop(self) -> None:
        self.assert_isolated(self.lane(cached(), own_loop), call=OTHER)

    def test_step_cache_in_stages_outside_the_loaded_value(self) -> None:
        pipes = [cached(), cached()]
        self.assert_isolated(self.lane(None, lambda _, run: "".join(sample(pipe, run) for pipe in pipes)), call=OTHER)

    def test_step_cache_in_parking_ranks(self) -> None:
        lane = Lane(self, lambda: gangrun.serve(lambda _: cached(), sample), ranks=2)
        lane.wake(lane.load("cached"))
        self.assert_isolated(lane, call=OTHER)

    def test_handwritten_cache(self) -> None:
        previous = [torch.zeros(1)]

        def in_attribute(block: Any, _: Any, output: torch.Tensor) -> None:
            block.previous = output

        def in_closure(_: Any, __: Any, output: torch.Tensor) -> None:
            previous[0] = output

        def in_place(*_: Any) -> None:
            previous[0].add_(1)

        def in_class(block: Any, _: Any, output: torch.Tensor) -> None:
            type(block).previous = output

        def in_pipeline(*_: Any) -> None:
            pipe.calls = getattr(pipe, "calls", 0) + 1

        def in_global(_: Any, __: Any, output: torch.Tensor) -> None:
            GLOBALS["previous"] = output

        class Base:
            __call__ = torch.no_grad()(lambda _, *args: in_global(*args))

        class Processor(Base):
            pass

        for hook in (in_attribute, in_closure, in_place, in_class, in_pipeline, in_global, Processor()):
            (pipe := wan()).transformer.blocks[1].register_forward_hook(hook)
            (lane := self.lane(pipe)).run()
            self.assert_retires(lane)

    def test_model_in_a_global_variable(self) -> None:
        self.enterContext(mock.patch.dict(GLOBALS, pipe=cached()))
        self.assert_isolated(self.lane(None, lambda _, run: own_loop(GLOBALS["pipe"], run)), call=OTHER)

    def test_setting_that_a_call_leaves(self) -> None:
        def tidy(pipe: Any, run: gangrun.Run) -> str:
            pipe.transformer.register_to_config(num_frame_per_block=run.params["call"].pop("causal_block_size", 1))
            try:
                return sample(pipe, run)
            finally:
                pipe.transformer.register_to_config(num_frame_per_block=1)

        def mixed(pipe: Any, run: gangrun.Run) -> str:
            return (tidy if "causal_block_size" in run.params["call"] else sample)(pipe, run)

        for program in (sample, mixed):
            lane = self.lane(tiny_model.skyreels(), program)
            fresh = lane.run(call={"num_frames": 13})
            self.assertNotEqual(lane.run(call={"num_frames": 13, "causal_block_size": 2}), fresh)
            self.assertEqual(lane.run(call={"num_frames": 13}), fresh)

    def test_change_for_one_request(self) -> None:
        self.lora(adapted := wan())()
        self.assert_isolated(self.lane(adapted), call={"attention_kwargs": {"scale": 0.5}})  # diffusers undoes it
        pipe = wan()
        for change in (self.lora(pipe), adapted.fuse_lora, pipe.text_encoder.double,
                       lambda: pipe.transformer.proj_out.weight.data.add_(0.1),
                       functools.partial(torch.set_grad_enabled, False),
                       functools.partial(setattr, pipe, "scheduler", tiny_model.unshifted_unipc())):
            def render(_: Any, run: gangrun.Run, change: Callable[[], Any] = change) -> str:
                change()
                return sample(pipe, run)

            with self.subTest(change):
                self.assert_retires(self.lane(None, render))

    def retires(self, loaded: Any, change: Callable[[], Any]) -> bool:
        def render(*_: Any) -> str:
            change()
            raise gangrun.Error("bad_params", "refused")

        self.last = self.lane(loaded, render)
        self.last.start()
        return self.last.expect("error", **{"class": "bad_params"})[0].get("retire", False)

    def test_write_in_place(self) -> None:
        model = torch.nn.Linear(70, 70)
        model.register_buffer("scale", torch.ones(3, dtype=torch.bfloat16))
        with torch.inference_mode():
            model.residual = torch.zeros(5)
        model.weight.quantization = torch.ones(2)
        model.table, model.objects, model.flags = numpy.zeros((4, 4))[:, 1], numpy.array([[], None], dtype=object), bytearray(2)
        model.history = [0] * 20_000
        model.window = numpy.lib.stride_tricks.sliding_window_view(samples := numpy.zeros(4), 2)
        model.active = [model.table]
        self.assertFalse(self.retires(model, lambda: None))
        for name, change in {
            "bias": lambda: model.bias.data.add_(1),
            "buffer": lambda: model.scale.data.add_(1),
            "all elements": lambda: model.weight.data.add_(1),
            "one element of a small tensor": lambda: model.bias.data[33].add_(1),
            "one element, with a new version": torch.no_grad()(lambda: model.weight[3, 4].add_(1)),
            "equal parameter": lambda: setattr(model, "bias", torch.nn.Parameter(model.bias.data)),
            "order of rows": lambda: model.weight.data[:2].copy_(model.weight.data[:2].flip(0)),
            "strides": lambda: setattr(model.weight, "data", model.weight.data.t()),
            "inference tensor": torch.inference_mode()(lambda: model.residual.add_(1)),
            "attribute of a tensor": lambda: model.weight.quantization.data.add_(1),
            "array": lambda: model.table.fill(1),
            "array of objects": lambda: model.objects[0].append(1),
            "alias": lambda: model.active.__setitem__(0, model.flags),
            "window": lambda: samples.fill(1),
            "bytes": lambda: model.flags.__setitem__(0, 1),
            "long list": lambda: model.history.__setitem__(0, 1),
        }.items():
            with self.subTest(name):
                self.assertTrue(self.retires(model, change))

    def test_distributed_tensor(self) -> None:
        def load() -> Any:
            os.environ["GLOO_SOCKET_IFNAME"] = "lo"
            torch.distributed.init_process_group("gloo", store=torch.distributed.HashStore(), rank=0, world_size=1)
            (model := torch.nn.Module()).weight = distribute_tensor(torch.ones(4), init_device_mesh("cpu", (1,)), [Shard(0)])
            return model

        def render(model: Any, run: gangrun.Run) -> str:
            model.weight.to_local().data.add_(run.params["add"])
            raise gangrun.Error("bad_params", "refused")

        (lane := Lane(self, lambda: gangrun.serve(load, render))).expect("ready")
        self.end_early(lane, "bad_params", add=0)
        self.assert_retires(lane, end="bad_params", add=1)

    def test_arrays_whose_memory_is_gone(self) -> None:
        path = self.enterContext(tempfile.TemporaryDirectory()) + "/table.npy"
        numpy.save(path, numpy.ones(100_000))
        model = torch.nn.Module()
        model.table, model.state = numpy.load(path, mmap_mode="r"), torch.empty(1 << 24)
        model.view = model.state.numpy()
        model.state.untyped_storage().share_memory_()
        os.truncate(path, 0)
        self.assertFalse(self.retires(model, lambda: None))

    def test_state_keeps_no_weights_alive(self) -> None:
        model = torch.nn.Linear(2, 2)
        model.view, model.optimizer = model.bias.detach().numpy(), torch.optim.SGD(model.parameters())
        references, state = [weakref.ref(model.weight), weakref.ref(model.view)], ModelState([model])
        del model
        gc.collect()
        self.assertEqual(([r() is None for r in references], state.incomplete), ([True, True], ""))

    def test_setting_that_a_call_adds(self) -> None:
        configs = CallConfigs([model := wan().transformer])
        expected = {**model.config, "by_program": 2}
        model.register_to_config(by_call=1)
        configs.before_step()
        model.register_to_config(by_program=2)
        configs.restore()
        self.assertEqual(dict(model.config), expected)

    def test_full_checksum_covers_every_element(self) -> None:
        model = torch.nn.Module()
        model.state = torch.zeros(40, 30, dtype=torch.bfloat16).t()
        before = checksum([model])
        for row in model.state.data:
            for element in row:
                element += 1
                self.assertNotEqual(checksum([model]), before)
                element -= 1
        self.assertEqual(checksum([model]), before)

    def test_full_checksum_refuses_what_it_cannot_read(self) -> None:
        model = torch.nn.Module()
        self.assertRaisesRegex(ValueError, "found no tensor", checksum, model)
        model.state = torch.eye(2).to_sparse()
        self.assertRaisesRegex(ValueError, "cannot read all weights", checksum, model)

    def test_lora_that_is_fused_and_unloaded(self) -> None:
        """peft leaves no layer, version or address that shows it. The layers are wide, so that only a sample is read."""
        def render(pipe: Any, run: gangrun.Run) -> str:
            load_lora()
            if run.params.get("fuse"):
                pipe.fuse_lora()
            pipe.unload_lora_weights()
            return sample(pipe, run)

        config = wan().transformer.config
        wide = diffusers.WanTransformer3DModel.from_config(config, attention_head_dim=48, num_layers=1)
        pipe = tiny_model.wan(transformer=wide, transformer_2=None, boundary_ratio=None)
        load_lora = self.lora(pipe)
        lane = self.lane(pipe, render)
        lane.run()
        self.end_early(lane)
        self.assert_retires(lane, fuse=True)

    def test_stop_between_two_loras_that_the_program_keeps(self) -> None:
        """The program would take the LoRA for loaded, although the model is as it was before that."""
        def render(pipe: Any, run: gangrun.Run) -> str:
            if run.params.get("lora"):
                load_lora()
            else:
                pipe.unload_lora_weights()
            return sample(pipe, run)

        pipe = wan()
        load_lora = self.lora(pipe)
        load_lora()
        pipe.unload_lora_weights()
        lane = self.lane(pipe, render)
        lane.run(lora=True)
        self.assert_retires(lane)

    def test_lazy_initialization_in_a_later_run(self) -> None:
        def render(pipe: Any, run: gangrun.Run) -> str:
            if run.params.get("initialize"):
                pipe.transformer.rope.table = torch.ones(3)
            return sample(pipe, run)

        lane = self.lane(wan(), render)
        lane.run()
        lane.run(initialize=True)
        self.assert_isolated(lane, call=OTHER)
        self.assertNotIn("warning", lane.log)

    def test_step_cache_in_own_loop_of_a_model_that_render_loads(self) -> None:
        def render(pipes: list[Any], run: gangrun.Run) -> str:
            if not pipes:
                with torch.random.fork_rng():
                    pipes.append(cached())
            return own_loop(pipes[0], run)

        lane = self.lane([], render)
        first = lane.run()
        self.assertEqual(lane.run(), first)
        self.assert_isolated(lane, call=OTHER)

    def test_stop_between_two_merged_adapters(self) -> None:
        def render(model: Any, run: gangrun.Run) -> str:
            model.weight.data.copy_(base)
            if run.params.get("end"):
                raise gangrun.Error("bad_params", "no such adapter")
            return digest(model.weight.data.add_(1))

        base = (model := torch.nn.Linear(2, 2)).weight.detach().clone()
        (lane := self.lane(model, render)).run()
        self.assert_retires(lane, end="bad_params")

    def test_change_by_a_successful_run_is_reported_to_the_next(self) -> None:
        def render(model: Any, run: gangrun.Run) -> str:
            return digest(model.weight.data.add_(run.params["add"]))

        lane = self.lane(torch.nn.Linear(2, 2), render)
        for add, warnings in ((0, 0), (1, 0), (0, 1), (0, 1), (1, 1), (0, 2)):
            lane.run(add=add)
            self.assertEqual(lane.log.count("warning: model_changed"), warnings)

    def test_lora_that_a_successful_run_leaves_is_reported_to_the_next(self) -> None:
        def render(pipe: Any, run: gangrun.Run) -> str:
            load_lora()
            if run.params["fuse"]:
                pipe.fuse_lora()
            result = sample(pipe, run)
            if run.params["unload"]:
                pipe.unload_lora_weights()
            return result

        for fuse, unload, is_reported in ((False, True, False), (False, False, True), (True, True, True)):
            with self.subTest(fuse=fuse, unload=unload):
                pipe = wan()
                load_lora = self.lora(pipe)
                lane = self.lane(pipe, lambda pipe, run: render(pipe, run) if run.params else sample(pipe, run))
                lane.run(fuse=fuse, unload=unload)
                lane.run()
                self.assertEqual("model_changed" in lane.log, is_reported)

    def test_lora_that_stays_loaded_but_disabled_is_not_reported(self) -> None:
        def render(pipe: Any, run: gangrun.Run) -> str:
            if run.params:
                load_lora()
                pipe.disable_lora()
            return sample(pipe, run)

        pipe = wan()
        load_lora = self.lora(pipe)
        lane = self.lane(pipe, render)
        self.assertEqual(lane.run(lora=True), lane.run())
        self.assertNotIn("model_changed", lane.log)

    def test_incomplete_comparison_retires(self) -> None:
        self.enterContext(mock.patch.dict(os.environ))
        for state, cause in (([0] * 200_000, "GANGRUN_COMPARE_OBJECTS"), (torch.eye(2).to_sparse(), "cannot compare")):
            (model := torch.nn.Module()).state = state
            self.assertTrue(self.retires(model, lambda: None))
            self.assertIn(cause, self.last.log)
        records = [[] for _ in range(110_000)]
        self.assertTrue(self.retires(records, lambda: None))
        self.assertFalse(self.retires(["a prompt"] * 200_000, lambda: None))
        os.environ["GANGRUN_COMPARE_OBJECTS"] = "200000"
        self.assertFalse(self.retires(records, lambda: None))

    def test_caches_are_reset_without_a_comparison(self) -> None:
        (pipe := cached()).transformer.history = [0] * 200_000
        records = [[[], []] for _ in range(40_000)]
        lane = self.lane([records, [[pipe]]], lambda loaded, run: own_loop(loaded[1][0][0], run))
        fresh = lane.run()
        lane.run(call=OTHER)
        self.assertEqual(lane.run(), fresh)

    def test_nested_data_set_hides_no_model(self) -> None:
        shards = [[[[[], []] for _ in range(32)] for _ in range(50)] for _ in range(30)]
        variables = {f"other_{i}": [] for i in range(60)} | {"models": {"a": (model := torch.nn.Module())}}
        self.assertEqual(find_models([shards, variables], None, Budget()), [model])

    def test_change_that_the_program_undoes(self) -> None:
        def render(pipe: Any, run: gangrun.Run) -> str:
            try:
                if run.params.get("lora"):
                    load_lora()
                return sample(pipe, run)
            finally:
                pipe.unload_lora_weights()

        load_lora = self.lora(pipe := wan())
        (lane := self.lane(pipe, render)).run(lora=True)
        self.assert_isolated(lane, lora=True)

    def test_change_that_the_program_remembers(self) -> None:
        def render(pipe: Any, run: gangrun.Run) -> str:
            load_once()
            return sample(pipe, run)

        load_once = functools.cache(self.lora(pipe := wan()))
        self.assert_isolated(self.lane(pipe, render), call=OTHER)

    def test_model_that_the_program_replaces(self) -> None:
        def render(pipes: list[Any], run: gangrun.Run) -> str:
            if run.attempt <= 2:
                old = weakref.WeakSet(pipe.transformer for pipe in pipes)
                pipes.clear()
                gc.collect()
                assert not old
                pipes.append(cached())
            return sample(pipes[0], run)

        (lane := self.lane([], render)).run()
        self.assert_isolated(lane, call=OTHER)

    def test_unusual_models(self) -> None:
        class Opaque(torch.nn.Module):
            def __init__(self) -> None:
                super().__init__()
                self._diffusers_hook = "not a registry"

        pipe = wan()
        for other, retire in ((torch.nn.LazyLinear(2), False), (Opaque(), True)):
            (lane := self.lane(other, lambda _, run: sample(pipe, run))).run()
            self.end_early(lane, retire=retire)
