"""render.py with models other than Wan."""

import os
from unittest import mock

import diffusers
import numpy
import torch
from PIL import Image

import gangrun
from gangrun.diffusers import render
from gangrun.diffusers import tiny_model

from .harness import RunnerTest, load

EVERYTHING = bool(os.environ.get("GANGD_EVERYTHING"))
KINDS = {
    "ltx": {}, "ltx-two-stage": {"two_stage": True, "refine_steps": 5}, "hunyuan": {}, "cogvideox": {},
    "skyreels": {"base_num_frames": 9, "overlap_history": 5},
}


def mochi():
    return diffusers.MochiPipeline(
        **tiny_model.text_components(), scheduler=diffusers.FlowMatchEulerDiscreteScheduler(invert_sigmas=True),
        vae=diffusers.AutoencoderKLMochi(
            encoder_block_out_channels=[32] * 4, decoder_block_out_channels=[32] * 4, layers_per_block=[1] * 5),
        transformer=diffusers.MochiTransformer3DModel(
            num_layers=1, num_attention_heads=2, attention_head_dim=8, pooled_projection_dim=16, time_embed_dim=4,
            text_embed_dim=tiny_model.TEXT_CHANNELS),
    )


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
                    steps = 2 if params else 4
                    video = self.assert_resumes(self.models[kind], step, width=40, height=18, frames=12, steps=steps, **params)
                    self.assertEqual(video.shape, (12, 18, 40, 3))
                    self.assertEqual([self.sent("step")[-1][field] for field in "in"], [4, 4])
                    self.assertGreater(numpy.ptp(video, axis=0).max(), 0.1, "the video service would call it frozen")

    def test_pipeline_that_no_table_lists(self):
        video = self.assert_resumes(self.saved("mochi", mochi()), 1, width=20, height=16, frames=4)
        self.assertEqual(video.shape, (4, 16, 20, 3))

    def test_prompt_and_params_reach_the_pipeline(self):
        for kind, changes in (("hunyuan", [{"prompt": "a dog"}]), ("ltx", [{"guidance_rescale": 1}, {"fps": 8}, {"seed": 1}])):
            plain = self.frames(self.models[kind], frames=9 if kind == "ltx" else 1)
            for change in changes:
                self.assertFalse(numpy.array_equal(self.frames(self.models[kind], frames=len(plain), **change), plain), change)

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
        cogvideox = tiny_model.cogvideox()
        transformer = diffusers.CogVideoXTransformer3DModel.from_config(cogvideox.transformer.config, in_channels=32)
        components = cogvideox.components | {"transformer": transformer}
        from_image = self.saved("i2v", diffusers.CogVideoXImageToVideoPipeline(**components))
        self.assert_refused("needs an input image", from_image)
        wan = self.saved("wan", tiny_model.wan(image_to_video=True))
        for model, name, params in (
            (self.models["ltx"], "image", {}), (from_image, "image", {}), (self.models["skyreels"], "image", {}),
            (self.models["ltx-two-stage"], "last_frame", KINDS["ltx-two-stage"]), (wan, "last_frame", {}),
        ):
            with self.subTest(model.name):
                red = self.frames(model, self.inputs(**{"image": "red", name: "red"}), frames=4, **params)
                blue = self.inputs(**{"image": "red", name: "blue"})
                video = self.assert_resumes(model, 1, blue, frames=4, **params) if EVERYTHING else self.frames(
                    model, blue, frames=4, **params)
                self.assertEqual(video.shape, (4, 32, 32, 3))
                self.assertFalse(numpy.array_equal(video, red))

    def test_last_frame_that_the_pipeline_would_ignore(self):
        ti2v = self.saved("ti2v", tiny_model.wan(image_to_video=True, expand_timesteps=True))
        self.assert_refused("takes no last_frame", ti2v, self.inputs(image="red", last_frame="blue"))

    def test_trimming_keeps_a_given_last_frame(self):
        numbered = numpy.arange(9).reshape(9, 1, 1, 1)
        self.assertEqual(render.trim(numbered, {"num_frames": 5}, keep_last=True).ravel().tolist(), [0, 2, 4, 6, 8])

    def test_bad_params(self):
        ltx = self.models["ltx"]
        for name, value in (("output_type", "pil"), ("num_videos_per_prompt", 2), ("timesteps", 1), ("eta", 1), ("image", "a")):
            self.assert_refused("unknown param", ltx, **{name: value})
        for value in ("1", True, [1]):
            self.assert_refused("must be a number", ltx, guidance_rescale=value)
        self.assert_refused("runs on one GPU", ltx, {"world": 2})
        self.assert_refused("latent_upsampler", ltx, two_stage=True)
        self.assert_refused("takes no last_frame", ltx, self.inputs(image="red", last_frame="red"))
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
