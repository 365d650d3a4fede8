"""A lane closes if a run ends early and leaves a change in a model. The tests of tensors are in ../pipelines."""

import os
from types import SimpleNamespace
from unittest import mock

import gangrun
from gangrun._isolation.search import Budget, find_models
from gangrun._pipeline.attach import CallConfigs

from ..lane import Lane
from .fake_torch import Module, TorchCase

GLOBALS = {}


class StepCache:
    """diffusers' registry of hooks, with one stateful hook."""

    def __init__(self):
        self.hooks = {"cache": SimpleNamespace(steps=0, _is_stateful=True)}

    def reset_stateful_hooks(self, recurse):
        self.hooks["cache"].steps = 0


def new_model():
    class Block(Module):
        calls = 0

    def hook():
        return remembered, GLOBALS

    remembered = [0]
    block = Block()
    block.scale = 1
    block.history = [0, {"a": 1}]
    block._forward_hooks = {1: hook}
    model = Module()
    model._modules = {"block": block}
    return model, block, remembered


def refuse():
    raise gangrun.Error("bad_params", "refused")


class IsolationTest(TorchCase):
    def lane(self, loaded, render):
        lane = Lane(self, lambda: gangrun.serve(lambda: loaded, render))
        lane.expect("ready")
        return lane

    def retires(self, loaded, change):
        def render(*_):
            change()
            refuse()

        self.last = self.lane(loaded, render)
        self.last.start()
        return self.last.expect("error", **{"class": "bad_params"})[0].get("retire", False)

    def test_unchanged_model_keeps_the_lane(self):
        self.assertFalse(self.retires(new_model()[0], lambda: None))

    def test_change_retires(self):
        model, block, remembered = new_model()
        for name, change in {
            "attribute": lambda: setattr(block, "scale", 2),
            "new attribute": lambda: setattr(block, "previous", 1),
            "nested container": lambda: block.history[1].update(a=2),
            "submodule": lambda: model._modules.update(block=Module()),
            "hook": lambda: block._forward_hooks.update({2: print}),
            "closure of a hook": lambda: remembered.append(1),
            "global of a hook": lambda: GLOBALS.update(previous=1),
            "class": lambda: setattr(type(block), "calls", 1),
        }.items():
            with self.subTest(name):
                self.assertTrue(self.retires(model, change))
                self.assertIn("left changes in a model", self.last.log)

    def test_model_in_a_global_variable(self):
        self.enterContext(mock.patch.dict(GLOBALS, model=Module()))
        self.assertTrue(self.retires(None, lambda: setattr(GLOBALS["model"], "scale", 2)))

    def test_retired_process_refuses_the_next_run(self):
        model = Module()
        self.assertTrue(self.retires(model, lambda: setattr(model, "scale", 2)))
        self.last.start()
        self.last.expect("error", retryable=True, **{"class": "draining"})

    def test_step_cache_is_reset_between_runs(self):
        def render(model, run):
            cache = model._diffusers_hook.hooks["cache"]
            cache.steps += 1
            return refuse() if run.params else str(cache.steps)

        model = Module()
        model._diffusers_hook = StepCache()
        lane = self.lane(model, render)
        lane.start(fail=True)
        self.assertNotIn("retire", lane.expect("error")[0])
        self.assertEqual([lane.run(), lane.run()], [["1"], ["1"]])

    def test_change_by_a_successful_run_becomes_the_baseline(self):
        def render(block, run):
            block.scale = run.params["scale"]
            if run.params.get("fail"):
                refuse()

        lane = self.lane(new_model()[1], render)
        lane.run(scale=2)
        lane.start(scale=2, fail=True)
        self.assertNotIn("retire", lane.expect("error")[0])
        lane.start(scale=1, fail=True)  # as it was loaded
        lane.expect("error", retire=True)
        self.assertNotIn("warning", lane.log)

    def test_baseline_is_renewed_once_the_runs_stop_changing_the_model(self):
        def render(block, run):
            if not run.params:
                refuse()
            block.scale = run.params["scale"]

        for scales, retire in (((2, 3, 4), False), ((2, 3, 2, 3), True), ((2, 3, 4, 5, 5), False)):
            with self.subTest(scales):
                lane = self.lane(new_model()[1], render)
                for scale in scales:
                    lane.run(scale=scale)
                lane.start()
                self.assertEqual(lane.expect("error")[0].get("retire", False), retire)

    def test_change_that_the_spot_check_misses_retires_at_the_next_stop(self):
        def render(model, run):
            if run.params:
                refuse()
            model._modules["9"].scale = 2

        model = Module()
        model._modules = {str(i): Module() for i in range(10)}
        lane = self.lane(model, render)
        lane.run()
        lane.start(fail=True)
        lane.expect("error", retire=True)

    def test_incomplete_comparison_retires(self):
        model = Module()
        model.history = [0] * 200_000
        self.assertTrue(self.retires(model, lambda: None))
        self.assertIn("GANGRUN_COMPARE_OBJECTS", self.last.log)
        self.enterContext(mock.patch.dict(os.environ, GANGRUN_COMPARE_OBJECTS="300000"))
        self.assertFalse(self.retires(model, lambda: None))

    def test_nested_data_set_hides_no_model(self):
        model = Module()
        shards = [[[[[], []] for _ in range(32)] for _ in range(50)] for _ in range(30)]
        variables = {f"other_{i}": [] for i in range(60)} | {"models": {"a": model}}
        self.assertEqual(find_models([shards, variables], None, Budget()), [model])

    def test_setting_of_a_call_is_undone_and_that_of_the_program_stays(self):
        model = SimpleNamespace(_internal_dict={"loaded": 0})
        configs = CallConfigs([model])
        model._internal_dict = model._internal_dict | {"by_call": 1}
        configs.before_step()
        model._internal_dict = model._internal_dict | {"by_program": 2}
        configs.restore()
        self.assertEqual(model._internal_dict, {"loaded": 0, "by_program": 2})
