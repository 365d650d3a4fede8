"""A LoRA changes its own video, and no other."""

import json
import shutil
from unittest import mock

import numpy
import peft
import safetensors.torch
import torch

import gangrun
from gangrun.diffusers import tiny_model

from .harness import RunnerTest, load


class LoraTest(RunnerTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        tiny_model.save("wan-lora", str(cls.dir / "wan"))
        cls.loras = cls.dir / "wan/loras"

    def setUp(self):
        self.model = load(self.dir / "wan")
        self.plain = self.video()

    def video(self, **params):
        return self.frames(self.model, frames=1, **params)

    def assert_no_trace(self):
        numpy.testing.assert_array_equal(self.video(), self.plain)

    def test_name_and_scale(self):
        videos = [self.plain, self.video(lora="anime"), self.video(lora="film"), self.video(lora="anime", lora_scale=0.5)]
        for i, video in enumerate(videos):
            for other in videos[:i]:
                self.assertGreater(abs(video - other).max(), 0.02)
        numpy.testing.assert_allclose(self.video(lora="anime", lora_scale=0), self.plain, atol=1e-4)
        numpy.testing.assert_array_equal(self.assert_resumes(self.model, 1, frames=1, lora="anime"), videos[1])
        self.assert_no_trace()

    def test_both_experts_and_no_dropout(self):
        weights = safetensors.torch.load_file(self.loras / "anime.safetensors")
        self.save("dropout", weights, lora_dropout=0.5)
        numpy.testing.assert_array_equal(self.video(lora="dropout", steps=4), self.video(lora="anime", steps=4))
        for boundary in (0, 2):  # each selects one expert for all steps
            self.model.pipe.register_to_config(boundary_ratio=boundary)
            self.assertGreater(abs(self.video(lora="anime") - self.video()).max(), 0.02)

    def test_one_file_for_both_experts_warns(self) -> None:
        for lora, want in (("anime", ["assumed_weights"]), ("lightning", [])):
            self.video(lora=lora)
            self.assertEqual([message["class"] for message in self.sent("warning")], want)

    def test_pair_equals_weights_merged_into_each_expert(self):
        self.model.pipe.register_to_config(boundary_ratio=0.6)
        video = self.video(lora="lightning", steps=4)
        for expert, level in ((self.model.pipe.transformer, "high"), (self.model.pipe.transformer_2, "low")):
            weights = safetensors.torch.load_file(self.loras / f"lightning/{level}_noise_model.safetensors")
            for path, layer in expert.named_modules(prefix="transformer"):
                if f"{path}.lora_A.weight" in weights:
                    layer.weight.data += weights[f"{path}.lora_B.weight"] @ weights[f"{path}.lora_A.weight"]
        numpy.testing.assert_allclose(video, self.video(steps=4), atol=1e-3)

    def test_half_of_a_pair_is_refused(self):
        weights = safetensors.torch.load_file(self.loras / "anime.safetensors")
        (self.loras / "half").mkdir()
        halves = ("high_noise_model", "x-LowNoise", "style_HIGH_fp16", "style_LOW_fp16")
        for name in (*halves, "half/high_noise_model", "low_poly"):
            self.save(name, weights)
        for name in halves:
            self.assert_refused("one of the model's two experts", self.model, lora=name)
        self.video(lora="low_poly")
        self.assert_refused("not one complete pair", self.model, lora="half")
        self.save("half/low_noise_model", {key.replace("transformer.", "unet."): value for key, value in weights.items()})
        self.assert_refused("does not fit", self.model, lora="half")
        self.model.pipe.transformer_2 = None
        self.assert_refused("does not have two experts", self.model, lora="lightning")

    def test_interrupted_run(self):
        for target, method in ((peft, "set_peft_model_state_dict"), (gangrun.Run, "step"), (self.model.pipe.vae, "decode")):
            for error in (gangrun.Cancelled, torch.OutOfMemoryError):
                with self.subTest(method, error=error):
                    with mock.patch.object(target, method, side_effect=error), self.assertRaises(error):
                        self.video(lora="anime")
                    self.assert_no_trace()

    def save(self, name, weights, **config):
        config = config and {"r": 2, "lora_alpha": 2, "rank_pattern": {}, "target_modules": ["to_q", "to_k", "to_v", "to_out.0"],
                             **config}
        metadata = {"lora_adapter_metadata": json.dumps({f"transformer.{key}": value for key, value in config.items()})}
        safetensors.torch.save_file(weights, self.loras / f"{name}.safetensors", metadata if config else None)

    def test_broken_file(self):
        weights = safetensors.torch.load_file(self.loras / "anime.safetensors")
        (self.loras / "truncated.safetensors").write_bytes((self.loras / "anime.safetensors").read_bytes()[:-9])
        self.save("shape", weights | {"transformer.blocks.2.attn2.to_v.lora_A.weight": torch.ones(2, 7)})
        self.save("foreign", {key.replace("transformer.", "unet."): value for key, value in weights.items()})
        self.save("olora", weights, init_lora_weights="olora")
        for name in ("truncated", "shape", "foreign", "olora"):
            self.assert_refused("damaged or does not fit", self.model, lora=name)
            self.assert_no_trace()

    def test_name_is_not_a_path(self):
        for name in ("../loras/anime", str(self.loras / "anime"), "org/repo", "anime\n", ".anime"):
            self.assert_refused("must be a name", self.model, lora=name)
        shutil.copy(self.loras / "film.safetensors", self.dir / "shared.safetensors")
        self.assert_refused("no LoRA named shared", self.model, lora="shared")
        with mock.patch("gangrun.diffusers.render.LORA_DIR", str(self.dir)):
            numpy.testing.assert_array_equal(self.video(lora="shared"), self.video(lora="film"))

    def test_other_families(self):
        for kind in ("ltx", "skyreels"):
            with self.subTest(kind):
                pipe = tiny_model.KINDS[kind]()
                tiny_model.save_lora(pipe, str(self.dir / kind), "film")
                pipe.save_pretrained(self.dir / kind)
                self.model = load(self.dir / kind)
                self.plain = self.video()
                self.assertGreater(abs(self.video(lora="film", lora_scale=4) - self.plain).max(), 0.02)
                numpy.testing.assert_allclose(self.video(lora="film", lora_scale=0), self.plain, atol=1e-4)
                self.assert_no_trace()
