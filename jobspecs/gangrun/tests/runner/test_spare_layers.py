"""A run that reuses the previous run's copy of the layers gives the video of a run that makes its own."""

import gc
import weakref
from unittest import mock

import numpy

import gangrun
from gangrun.diffusers import render, tiny_model

from .harness import RunnerTest, load

FIRST_BLOCK = {"step_cache": "first_block threshold=9", "steps": 4}
OTHER_VIDEO = {"prompt": "a fox", "width": 64, "seed": 7}


class SpareLayersTest(RunnerTest):
    def setUp(self):
        self.copies = self.enterContext(mock.patch.object(render, "copy_layers", wraps=render.copy_layers))

    def load(self, kind):
        if not (self.dir / kind).exists():
            tiny_model.save(kind, str(self.dir / kind))
        return load(self.dir / kind)

    def test_same_settings_reuse_the_layers(self):
        for kind, cache in (("wan-lora", "first_block threshold=9"), ("wan-lora", "taylorseer disable_cache_before_step=1"),
                            ("ltx", "mag mag_ratios=[1]")):
            with self.subTest(kind, cache=cache):
                loaded = self.load(kind)
                self.copies.reset_mock()
                fresh = self.frames(loaded, step_cache=cache, steps=4)
                self.frames(loaded, step_cache=cache, steps=4, **OTHER_VIDEO)
                numpy.testing.assert_array_equal(self.assert_resumes(loaded, 2, step_cache=cache, steps=4), fresh)
                self.assertEqual(self.copies.call_count, 1)

    def test_other_settings_do_not(self):
        mag = {"step_cache": "mag mag_ratios=[1,0.5,1]"}
        for kind, earlier, params in (
            ("wan-lora", FIRST_BLOCK, FIRST_BLOCK | {"step_cache": "first_block threshold=0"}),
            ("wan-lora", FIRST_BLOCK, FIRST_BLOCK | {"step_cache": "off"}),
            ("wan-lora", FIRST_BLOCK | {"lora": "anime"}, FIRST_BLOCK),
            ("wan-lora", FIRST_BLOCK, FIRST_BLOCK | {"lora": "anime"}),
            ("ltx", mag | {"steps": 3}, mag | {"steps": 12}),
        ):
            with self.subTest(earlier=earlier, params=params):
                fresh = self.frames(self.load(kind), **params)
                loaded = self.load(kind)
                self.frames(loaded, **earlier)
                numpy.testing.assert_array_equal(self.frames(loaded, **params), fresh)

    def test_setting_that_a_call_stores_in_the_layers(self):
        self.enterContext(mock.patch.object(render, "COMPILE", "eager"))
        self.enterContext(mock.patch.object(render, "compile_blocks"))
        loaded = self.load("skyreels")
        fresh = self.frames(loaded, frames=13)
        self.assertFalse(numpy.array_equal(self.frames(loaded, frames=13, causal_block_size=2), fresh))
        numpy.testing.assert_array_equal(self.frames(loaded, frames=13), fresh)
        self.assertEqual(self.copies.call_count, 1)

    def test_stopped_run_passes_nothing_on(self):
        loaded = self.load("wan-lora")
        self.frames(loaded, **FIRST_BLOCK)
        with mock.patch.object(render, "free_finished_caches", side_effect=gangrun.Cancelled):
            self.assertRaises(gangrun.Cancelled, self.frames, loaded, **FIRST_BLOCK)
        self.frames(loaded, **FIRST_BLOCK)
        self.assertEqual(self.copies.call_count, 2)

    def test_parking_frees_the_weights_without_a_garbage_collection(self):
        loaded = self.load("wan-lora")
        self.frames(loaded, **FIRST_BLOCK)
        run_pipeline = self.copies.call_args.args[0]
        weight = weakref.ref(run_pipeline.transformer.proj_out.weight)
        gc.disable()
        self.addCleanup(gc.enable)
        render.park(loaded)
        self.assertIsNone(weight())
