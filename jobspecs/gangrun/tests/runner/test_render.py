"""render.py on one rank: sizes, inputs and errors."""

import json
import pathlib
import runpy
import shutil
import tempfile
import unittest
from unittest import mock

import imageio
import safetensors.torch
import torch
from PIL import Image

import gangrun
from gangrun.diffusers import render, tiny_model

from ..direct import DirectRun


def load(model):
    return render.load(gangrun.Model("wan", dir=str(model)))


class RenderTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.dir = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        tiny_model.wan().save_pretrained(cls.dir / "text")
        tiny_model.wan(image_to_video=True).save_pretrained(cls.dir / "image")
        cls.from_text, cls.from_image = load(cls.dir / "text"), load(cls.dir / "image")

    def render(self, model, image=None, **params):
        params = {"width": 32, "height": 32, "frames": 5, "steps": 2, **params}
        with DirectRun(output_dir=self.dir, inputs={"image": image and str(image)}, params=params) as run:
            return pathlib.Path(render.render(model, run))

    def assert_shape(self, path, frames, height, width):
        self.assertEqual([frame.shape for frame in imageio.mimread(path)], [(height, width, 3)] * frames)

    def assert_refused(self, kind, function, *args, **kwargs):
        with self.subTest(args=args[-1:], kwargs=kwargs):
            with self.assertRaises(gangrun.Error) as raised:
                function(*args, **kwargs)
            self.assertEqual((raised.exception.kind, raised.exception.retryable), (kind, False))
            self.assertNotIn(str(self.dir), str(raised.exception))

    def test_video_has_the_requested_shape(self):
        for frames, height, width in ((6, 18, 40), (1, 17, 33)):
            self.assert_shape(self.render(self.from_text, frames=frames, height=height, width=width), frames, height, width)

    def test_large_frames_are_decoded_in_tiles(self):
        widths = []
        with self.from_text[0].vae.decoder.register_forward_hook(lambda _, __, tile: widths.append(tile.shape[-1])):
            self.assert_shape(self.render(self.from_text, width=400, height=16), 5, 16, 400)
        self.assertEqual(max(widths), 256)

    def test_patched_vae(self):
        tiny_model.save("wan-ti2v", str(self.dir / "ti2v"))
        self.assert_shape(self.render(load(self.dir / "ti2v"), width=560, height=16), 5, 16, 560)

    def test_text_encoder_uses_the_stored_embeddings(self):
        encoder = self.dir / "text/text_encoder"
        stored = safetensors.torch.load_file(encoder / "model.safetensors")
        self.assertNotIn("encoder.embed_tokens.weight", stored)
        self.assertIs(json.loads((encoder / "config.json").read_text())["tie_word_embeddings"], False)
        self.assertTrue(torch.equal(self.from_text[0].text_encoder.encoder.embed_tokens.weight, stored["shared.weight"]))

        pipe = render.load_pipeline(str(self.dir / "text"), "cpu", in_ram=False)
        pipe.text_encoder.encoder.embed_tokens = torch.nn.Embedding(*stored["shared.weight"].shape)  # as in transformers 5.2
        with mock.patch("gangrun.diffusers.render.load_pipeline", return_value=pipe):
            table = load(self.dir / "text")[0].text_encoder.encoder.embed_tokens
        self.assertTrue(torch.equal(table.weight, stored["shared.weight"]))

    def test_verification_only_reports_on_cuda_by_default(self):
        for device, given, want in (("cuda", "", "report"), ("cpu", "", "enforce"), ("cuda", "enforce", "enforce")):
            with mock.patch.dict("os.environ", GANGRUN_DEVICE="", WAN_DEVICE=device, WAN_VERIFY=given):
                self.assertEqual(runpy.run_path(render.__file__)["VERIFY"], want)

    def test_new_variable_overrides_the_old_one(self):
        with mock.patch.dict("os.environ", GANGRUN_MODEL="new", WAN_MODEL="old"):
            self.assertEqual(runpy.run_path(render.__file__)["MODEL"], "new")

    def test_invalid_setting_fails_before_the_first_video(self):
        for name in ("DEVICE", "VERIFY", "STEP_CACHE", "COMPILE", "ATTENTION_BACKEND"):
            with mock.patch.object(render, name, "yes"), self.assertRaisesRegex(ValueError, f"GANGRUN_{name}"):
                render.wake(load(self.dir / "text"))

    def test_weights_go_straight_to_the_gpu_unless_they_are_parked(self):
        for in_ram, device_map in ((False, "cuda"), (True, None)):
            with mock.patch("gangrun.diffusers.pipelines.DiffusionPipeline") as pipeline:
                render.load_pipeline(str(self.dir / "text"), "cuda", in_ram)
            pipeline.from_pretrained.assert_called_once()
            self.assertEqual(pipeline.from_pretrained.call_args.kwargs.get("device_map"), device_map)

    def test_model_name_is_not_a_path(self):
        with mock.patch("gangrun.diffusers.render.MODEL", str(self.dir / "missing")):
            self.assert_refused("bad_model", render.load, gangrun.Model(str(self.dir / "text")))

    def test_video_depends_on_its_image(self):
        def video(colour):
            Image.new("RGB", (50, 20), colour).save(self.dir / "first.png")
            return self.render(self.from_image, self.dir / "first.png").read_bytes()

        self.assertNotEqual(video("red"), video("blue"))

    def test_postscript_is_not_run(self) -> None:
        Image.new("RGB", (50, 20)).save(self.dir / "program.png", "EPS")
        with mock.patch("PIL.EpsImagePlugin.Ghostscript", side_effect=OSError) as ghostscript:
            self.assert_refused("bad_params", self.render, self.from_image, self.dir / "program.png")
        ghostscript.assert_not_called()

    def test_bad_params(self):
        for params in ({"promt": ""}, {"prompt": 1}, {"width": 0}, {"width": "32"}, {"steps": 1.5}, {"frames": 5000}):
            self.assert_refused("bad_params", self.render, self.from_text, **params)
        self.assert_refused("bad_params", self.render, self.from_text, __file__)
        self.assert_refused("bad_params", self.render, self.from_image, __file__)
        self.assert_refused("bad_params", self.render, self.from_image, None)

    def test_bad_model(self):
        for model in (self.dir / "missing", self.dir, "not/cached", "not/a/name"):
            self.assert_refused("bad_model", load, model)
        for component in ("transformer", "text_encoder"):
            damaged = shutil.copytree(self.dir / "text", self.dir / component)
            next(damaged.glob(f"{component}/*.safetensors")).write_bytes(b"truncated")
            self.assert_refused("bad_model", load, damaged)
