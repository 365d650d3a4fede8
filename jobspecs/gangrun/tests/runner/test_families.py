"""render.py with models other than Wan."""

import os
from unittest import mock

import diffusers
import numpy
import torch
from PIL import Image

import gangrun
from gangrun._checkpoint.shard import read_shard
from gangrun.diffusers import render, tiny_model
from gangrun.diffusers.mp4 import Sound

from .harness import RunnerTest, load
from .models import cogvideox_from_image, mochi

EVERYTHING = bool(os.environ.get("GANGD_EVERYTHING"))
KINDS = {
    "ltx": {}, "ltx-two-stage": {"two_stage": True, "refine_steps": 5}, "hunyuan": {}, "cogvideox": {},
    "skyreels": {"base_num_frames": 9, "overlap_history": 5}, "ltx2": {"max_sequence_length": 128}, "wan-ti2v": {},
}


class FamiliesTest(RunnerTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        for kind in KINDS:
            tiny_model.save(kind, str(cls.dir / kind))
        cls.models = {kind: load(cls.dir / kind) for kind in KINDS}
        for colour in ("red", "blue"):
            Image.new("RGB", (50, 20), colour).save(cls.dir / f"{colour}.png")

    def inputs(self, **colours):
        return {"inputs": {name: str(self.dir / f"{colour}.png") for name, colour in colours.items()}}

    def saved(self, name, pipe):
        pipe.save_pretrained(self.dir / name)
        return load(self.dir / name)

    def test_shape_and_resume(self):
        for kind, params in KINDS.items():
            for step in range(1, 4) if EVERYTHING else (3,):  # step 3 is in the second stage or chunk, if there is one
                with self.subTest(kind, step=step):
                    steps = 2 if kind in ("ltx-two-stage", "skyreels") else 4
                    video = self.assert_resumes(self.models[kind], step, width=40, height=18, frames=12, steps=steps, **params)
                    self.assertEqual(video.shape, (12, 18, 40, 3))
                    self.assertEqual([self.sent("step")[-1][field] for field in "in"], [4, 4])
                    self.assertGreater(numpy.ptp(video, axis=0).max(), 0.1, "the video service would call it frozen")

    def test_pipeline_that_no_table_lists(self):
        video = self.assert_resumes(self.saved("mochi", mochi()), 1, width=20, height=16, frames=4)
        self.assertEqual(video.shape, (4, 16, 20, 3))

    def test_other_params_reach_the_pipeline(self):
        plain = self.frames(self.models["ltx"])
        for change in ({"guidance_rescale": 1}, {"fps": 8}):
            self.assertFalse(numpy.array_equal(self.frames(self.models["ltx"], **change), plain), change)

    def test_defaults_come_from_the_pipeline(self):
        self.assertEqual(self.frames(self.models["cogvideox"], width=..., height=..., frames=...).shape, (9, 32, 32, 3))
        params = render.read_params({}, diffusers.LTXPipeline, render.family_of("LTXPipeline"))
        self.assertEqual([params[name] for name in ("width", "height", "num_frames", "fps")], [704, 512, 161, 25])

    def test_param_does_not_outlast_its_run(self):
        model = self.models["skyreels"]
        plain = self.frames(model, frames=5)
        self.frames(model, frames=5, causal_block_size=2)
        self.assertEqual(model.pipe.transformer.config.num_frame_per_block, 1)
        numpy.testing.assert_array_equal(self.frames(model, frames=5), plain)

    def test_images(self):
        from_image = self.saved("i2v", cogvideox_from_image())
        self.assert_refused("needs an input image", from_image)
        wan = self.saved("wan", tiny_model.wan(image_to_video=True))
        for model, name, params in (
            (self.models["ltx"], "image", {}), (from_image, "image", {}), (self.models["skyreels"], "image", {}),
            (self.models["ltx-two-stage"], "last_frame", KINDS["ltx-two-stage"]), (wan, "last_frame", {}),
            (self.models["ltx2"], "image", {}), (self.models["wan-ti2v"], "image", {}),
        ):
            with self.subTest(model.name):
                red = self.frames(model, self.inputs(**{"image": "red", name: "red"}), frames=4, **params)
                blue = self.inputs(**{"image": "red", name: "blue"})
                video = self.assert_resumes(model, 1, blue, frames=4, **params) if EVERYTHING else self.frames(
                    model, blue, frames=4, **params)
                self.assertEqual(video.shape, (4, 32, 32, 3))
                self.assertFalse(numpy.array_equal(video, red))

    def test_last_frame_that_the_pipeline_would_ignore(self):
        self.assert_refused("takes no last_frame", self.models["wan-ti2v"], self.inputs(image="red", last_frame="blue"))

    def test_image_and_sound_equal_diffusers_own(self):
        for kind, pipeline in (("wan-ti2v", diffusers.WanImageToVideoPipeline), ("ltx2", diffusers.LTX2ImageToVideoPipeline)):
            want = pipeline.from_pretrained(self.dir / kind)(
                image=Image.new("RGB", (64, 64), "red"), prompt="a cat", width=64, height=64, num_frames=9, guidance_scale=2,
                num_inference_steps=2, generator=torch.Generator().manual_seed(0), output_type="np")
            video = self.frames(self.models[kind], self.inputs(image="red"), width=64, height=64, frames=6, guidance_scale=2)
            numpy.testing.assert_array_equal(video, want.frames[0, :6])
        self.assertEqual(self.sound.rate, 24000)
        numpy.testing.assert_array_equal(self.sound.samples, want.audio[0, :, :6000])  # 6 frames at 24 fps

    def test_step_caches_skip_work_and_resume(self):
        caches = ("first_block threshold=9", "mag mag_ratios=[1,0.99]", "taylorseer disable_cache_before_step=1")
        for kind in ("wan-ti2v", "ltx", "ltx2", "hunyuan", "cogvideox", "ltx-two-stage"):
            model, params = self.models[kind], {"steps": 5, "frames": 1, **KINDS[kind]}
            plain = self.frames(model, **params)
            for cache in {"ltx2": caches[2:], "ltx-two-stage": caches[::2]}.get(kind, caches):
                with self.subTest(kind, cache=cache):
                    self.assertFalse(numpy.array_equal(self.assert_resumes(model, 3, step_cache=cache, **params), plain))
            with mock.patch.object(render, "STEP_CACHE", caches[2]):
                self.assertFalse(numpy.array_equal(self.frames(model, **params), plain))
                numpy.testing.assert_array_equal(self.frames(model, step_cache="off", **params), plain)

    def test_bad_step_cache(self):
        for kind, cache, message in (
            ("ltx", "tea", "must begin with"), ("ltx", "first_block 0.2", "no option"), ("ltx", "mag", "needs the model's"),
            ("ltx", "first_block threshold=NaN", "non-negative"), ("ltx", "taylorseer cache_interval=0", "positive integer"),
            ("ltx", "mag mag_ratios=[1, 1]", "without spaces"), ("ltx2", "first_block", "off or taylorseer"),
            ("skyreels", "taylorseer", "must be off for"), ("ltx-two-stage", "mag mag_ratios=[1]", "two stages"),
        ):
            self.assert_refused(message, self.models[kind], step_cache=cache, **KINDS[kind])

    def test_long_video_is_decoded_in_tiles_unless_that_is_off(self):
        for kind, tiling, longest in (("ltx", "on", 49), ("ltx2", "on", 49), ("ltx", "off", 73)):
            with mock.patch.dict(os.environ, GANGRUN_VAE_TILING=tiling, GANGRUN_VAE_TILE_FRAMES="48"):
                model, tiles = load(self.dir / kind), mock.Mock(return_value=None)
            model.pipe.vae.decoder.register_forward_hook(tiles)
            self.assertEqual(len(self.frames(model, frames=73)), 73)
            self.assertEqual(max(call.args[2].shape[2] for call in tiles.call_args_list), longest)

    def test_tiles_keep_every_frame_at_its_time(self):
        def number_frames(latents, *_, **__):
            return torch.arange(latents.min(), latents.max() + 1).reshape(1, 1, -1, 1, 1)

        for kind in ("ltx", "ltx2"):
            pipe = render.copy_for_run(self.models[kind].pipe, type(self.models[kind].pipe))
            render.fit_tiles(pipe, {})
            for frames in range(257, 1202, 8):
                with mock.patch.object(pipe.vae.decoder, "forward", number_frames):
                    video = pipe.vae.decode(torch.arange(0.0, frames, 8).reshape(1, 1, -1, 1, 1), return_dict=False)[0]
                self.assertEqual(video.flatten().tolist(), list(range(frames)))

    def test_schedule_of_large_videos_is_that_of_exact_arithmetic(self):
        scheduler = render.copy_for_run(self.models["ltx2"].pipe, diffusers.LTX2Pipeline).scheduler
        sigmas = numpy.linspace(1, 1 / 30, 30)
        for mu in (2, 9, 19, 111):  # the last is 20 s of 1080p at 60 fps
            odds = 1 / sigmas - 1
            remainders = odds / (numpy.exp(mu) + odds)  # one minus the shifted sigma, without cancellation
            scheduler.set_timesteps(sigmas=sigmas, mu=mu)
            numpy.testing.assert_allclose(scheduler.sigmas[:-1], 1 - 0.9 * remainders / remainders[-1], atol=1e-5)
        scheduler.register_to_config(shift_terminal=None)
        self.assertRaisesRegex(ValueError, "too large", scheduler.set_timesteps, sigmas=sigmas, mu=19)
        self.assertTrue(numpy.isfinite(self.frames(self.models["ltx"], steps=1)).all())

    def test_schedule_of_a_distilled_model(self):
        ltx2 = self.models["ltx2"]
        own = self.assert_resumes(ltx2, 1, steps=..., sigmas=[1, 0.9, 0.4], max_sequence_length=128)
        self.assertFalse(numpy.array_equal(own, self.frames(ltx2, steps=3, max_sequence_length=128)))
        self.frames(self.models["ltx-two-stage"], steps=..., timesteps=[1000, 900, 400])
        self.assertEqual(len(self.sent("step")), 3)
        self.assert_refused("does not support timesteps", self.models["ltx"], timesteps=[1000, 400])
        self.assert_refused("steps must be 3", ltx2, sigmas=[1, 0.9, 0.4])
        for sigmas in ([], [0.4, 1], [1, 0], "1,0.5", [1, None]):
            self.assert_refused("decreasing list", ltx2, sigmas=sigmas)

    def test_backend_without_masks(self):
        model = load(self.dir / "ltx")
        self.addCleanup(model.pipe.transformer.set_attention_backend, "native")  # it is also diffusers' global default
        want = self.frames(model)
        with mock.patch.object(render, "ATTENTION_BACKEND", "_native_flash"):
            render.wake(model)
            numpy.testing.assert_allclose(self.frames(model), want, atol=1e-3)

    def test_finished_caches_are_freed(self):
        tiny_model.save("wan-lora", self.dir / "experts")
        model, params, held = load(self.dir / "experts"), {"steps": 8, "step_cache": "first_block threshold=0.5"}, []
        with mock.patch.object(render, "free_finished_caches"):
            want = self.frames(model, **params)
        for step in (1, 7, 8):
            numpy.testing.assert_array_equal(self.assert_resumes(model, step, **params), want)
            shard = read_shard({"path": self.dir / f"attempt-1-step-{step:04d}-rank-000.gangrun"})[1]
            held.append([name.split()[-1] for name, state in shard["gangrun_caches"]["states"].items() if state])
        self.assertEqual(held, [["transformer.blocks.0"], ["transformer_2.blocks.0"], []])

    def test_image_of_16_bits(self):
        Image.fromarray(numpy.full((32, 32), 100 * 257, numpy.uint16)).save(self.dir / "deep.png")
        Image.new("L", (32, 32), 100).save(self.dir / "plain.png")
        orders = ({"inputs": {"image": f"{self.dir}/{name}.png"}} for name in ("deep", "plain"))
        numpy.testing.assert_array_equal(*(self.frames(self.models["ltx"], order) for order in orders))

    def test_transparency_is_white_in_every_format(self) -> None:
        Image.new("RGB", (32, 32), "white").save(self.dir / "white.png")
        want = self.frames(self.models["ltx"], self.inputs(image="white"))
        for name, mode, options in (
            ("alpha.png", "RGBA", {}), ("grey.png", "LA", {}), ("alpha.webp", "RGBA", {}), ("alpha.avif", "RGBA", {}),
            ("alpha.tiff", "RGBA", {}), ("palette.png", "P", {"transparency": 0}), ("palette.gif", "P", {"transparency": 0}),
            ("keyed.png", "RGB", {"transparency": (0, 0, 0)}), ("deep.png", "I;16", {"transparency": 0}),
        ):
            with self.subTest(name):
                Image.new(mode, (32, 32)).save(self.dir / name, **options)  # transparent black
                video = self.frames(self.models["ltx"], {"inputs": {"image": str(self.dir / name)}})
                numpy.testing.assert_array_equal(video, want)

    def test_overflow_in_the_decoder_is_not_written(self):
        for frames, sound in ((torch.full((1, 2, 2, 3), torch.nan), None), (torch.zeros(1, 2, 2, 3), Sound([numpy.nan], 8000))):
            self.assertRaisesRegex(ValueError, "NaN", render.write_video, str(self.dir / "nan.mp4"), frames, 8, sound)

    def test_size_whose_last_tile_would_have_one_latent(self):
        self.assertEqual(self.frames(self.models["ltx2"], width=928, frames=1).shape, (1, 32, 928, 3))

    def test_trimming_keeps_a_given_last_frame(self):
        numbered = numpy.arange(9).reshape(9, 1, 1, 1)
        self.assertEqual(numpy.ravel(render.trim(numbered, {"num_frames": 5}, keep_last=True)).tolist(), [0, 2, 4, 6, 8])

    def test_bad_params(self):
        ltx = self.models["ltx"]
        for name, value in (("output_type", "pil"), ("num_videos_per_prompt", 2), ("latents", 1), ("eta", 1), ("image", "a")):
            self.assert_refused("unknown param", ltx, **{name: value})
        for value in ("1", True, [1]):
            self.assert_refused("must be a number", ltx, guidance_rescale=value)
        self.assert_refused("runs on one GPU", self.models["hunyuan"], {"world": 2})
        self.assert_refused("must divide the model's 4 attention heads", ltx, {"world": 3})
        self.assert_refused("latent_upsampler", ltx, two_stage=True)
        self.assert_refused("takes no last_frame", ltx, self.inputs(image="red", last_frame="red"))
        self.assert_refused("unknown input end_image", ltx, self.inputs(end_image="red"))
        self.assert_refused("num_frames must be at most", self.models["skyreels"], frames=5000)
        self.assert_refused("cannot be read", ltx, self.inputs(image="missing"))
        self.assert_refused("takes no image", self.models["hunyuan"], self.inputs(image="red"))
        self.assert_refused("at least 1", self.models["ltx-two-stage"], two_stage=True, refine_steps=1)
        self.assert_refused("overlap_history", self.models["skyreels"], base_num_frames=5)

    def test_unsupported_pipeline(self):
        with self.assertRaisesRegex(gangrun.Error, "does not support LTXLatentUpsamplePipeline"):
            model = self.models["ltx-two-stage"]
            self.saved("upsampler", diffusers.LTXLatentUpsamplePipeline(model.pipe.vae, model.upsampler))

    def test_cuda_dtypes(self):
        for kind, vae in (("ltx", torch.bfloat16), ("hunyuan", torch.float16), ("skyreels", torch.float32)):
            with self.subTest(kind), mock.patch("gangrun.diffusers.pipelines.DiffusionPipeline") as pipeline:
                render.load_pipeline(str(self.dir / kind), "cuda", in_ram=True)
                dtypes = pipeline.from_pretrained.call_args.kwargs["torch_dtype"]
                self.assertEqual([dtypes.get(name, dtypes["default"]) for name in ("transformer", "vae")], [torch.bfloat16, vae])
