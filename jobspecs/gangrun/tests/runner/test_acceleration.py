"""Context parallelism, step caches, compilation and attention backends. The same processes serve gangs of every size."""

import gc
import itertools
import os
import pathlib
import socket
import tempfile
import threading
import unittest
from unittest import mock

import torch
from PIL import Image

import gangrun
from gangrun.diffusers import render, tiny_model

from ..rank import PATIENCE, Rank
from .models import chronoedit

KINDS = ("wan-lora", "ltx", "ltx2", "ltx-two-stage")
PARAMS = {"prompt": "a cat", "width": 64, "height": 32, "frames": 9, "steps": 2, "max_sequence_length": 128}
TAYLORSEER = "taylorseer disable_cache_before_step=1"


def serve(path):
    """Runs the model that the params name. The result has the raw frames and sound, and what rank 0 did."""
    directory, seen, tokens = pathlib.Path(path).parent, {}, []

    def load():
        with mock.patch.object(gc, "collect"):
            return {kind: render.load(gangrun.Model(kind, dir=str(directory / kind))) for kind in (*KINDS, "chronoedit")}

    @torch._dynamo.register_backend
    def counting(graph, _inputs):
        seen["graphs"] += 1
        return graph

    @torch._dynamo.register_backend
    def endless(*_):
        seen["warn"]("test", "compiling")
        threading.Event().wait(PATIENCE)

    def count_tokens(_, args):
        tokens.append(args[0].shape[1])

    def count_copies(*args, **kwargs):
        """A mock would keep the layers, and with them a stopped run's process group, for whose end gloo's peers wait."""
        seen["copies"] += 1
        copy_layers(*args, **kwargs)

    copy_layers, render.copy_layers = render.copy_layers, count_copies

    def observed(models, run):
        loaded = models[run.params.pop("model")]
        tokens.clear()
        seen.update(graphs=0, copies=0, warn=run.warn)
        render.COMPILE, render.ATTENTION_BACKEND = run.params.pop("compile", "off"), run.params.pop("backend", "")
        if not run.params.pop("awake", False):
            render.wake(loaded)
        render.write_video = lambda file, frames, _, sound: torch.save({
            "media": [frames, sound and torch.tensor(sound.samples)], "tokens": tokens[0], "graphs": seen["graphs"],
            "copies": seen["copies"]}, file)
        with loaded.pipe.transformer.norm_out.register_forward_pre_hook(count_tokens):
            return render.render(loaded, run)

    os.environ["GANGD_RUNNER_SOCKET"] = path
    gangrun.serve(load, observed)


class AccelerationTest(unittest.TestCase):
    numbers = itertools.count(1)

    @classmethod
    def setUpClass(cls):
        cls.dir = cls.enterClassContext(tempfile.TemporaryDirectory())
        for kind in KINDS:
            tiny_model.save(kind, f"{cls.dir}/{kind}")
        chronoedit().save_pretrained(f"{cls.dir}/chronoedit")
        tiny_model.save_lora(tiny_model.ltx2(), f"{cls.dir}/ltx2", "film")
        Image.new("RGB", (64, 64), "red").save(f"{cls.dir}/red.png")
        cls.image = {"inputs": {"image": f"{cls.dir}/red.png"}}
        cls.ranks = [cls.spawn() for _ in range(4)]

    @classmethod
    def spawn(cls):
        rank = Rank(f"{cls.dir}/{next(cls.numbers)}.sock", serve)
        cls.addClassCleanup(rank.close)
        rank.until("ready")
        return rank

    def start(self, ranks, order=None, **params):
        with socket.create_server(("127.0.0.1", 0)) as free:
            env = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free.getsockname()[1])}
        run = {"gang": "test", "attempt": next(self.numbers)}
        for i, rank in enumerate(ranks):
            rank.send("run", **run, **order or {}, rank=i, world=len(ranks), env=env, params=PARAMS | params,
                      output_dir=self.dir, checkpoint_dir=self.dir)
        return run

    def result(self, ranks, order=None, **params):
        self.start(ranks, order, **params)
        answers = [rank.until("result", "error") for rank in ranks]
        self.assertEqual({answer["type"] for answer in answers}, {"result"}, answers)
        return torch.load(answers[0]["path"])

    def assert_close(self, got, want, atol=1e-3):
        torch.testing.assert_close(got["media"], want["media"], rtol=0, atol=atol)

    def test_context_parallelism_equals_one_rank(self):
        for world, order, params in (
            (2, None, {"model": "ltx"}), (4, self.image, {"model": "ltx", "width": 96}),
            (2, None, {"model": "ltx-two-stage", "two_stage": True}),
            (2, self.image, {"model": "ltx2", "width": 96, "height": 96, "frames": 1}),
            (4, None, {"model": "ltx2", "lora": "film"}),
            (2, self.image, {"model": "chronoedit", "frames": 5, "max_sequence_length": 512}),
        ):
            with self.subTest(world=world, **params):
                split, alone = (self.result(self.ranks[:n], order, **params) for n in (world, 1))
                self.assert_close(split, alone)
                self.assertEqual(split["tokens"], -(-alone["tokens"] // world))

    def test_only_the_first_rank_sends_notices(self) -> None:
        first, second = self.ranks[:2]
        self.start([first, second], model="ltx", prompt="boat" * 50)
        self.assertEqual(first.until("warning")["message"], "The model read only the first 127 of the prompt's 201 tokens.")
        self.assertEqual([rank.until("warning", "result")["type"] for rank in (first, second)], ["result"] * 2)

    def test_fewer_tokens_than_ranks(self):
        self.start(self.ranks[:2], model="ltx", width=32, frames=1)
        self.assertIn("bad_params", [rank.until("error")["class"] for rank in self.ranks[:2]])

    def test_cancel_keeps_the_lane_for_a_gang_of_another_size(self):
        for params in ({"model": "ltx"}, {"model": "wan-lora", "step_cache": "first_block"}):
            want, run = self.result(self.ranks[:1], **params), self.start(self.ranks, steps=900, **params)
            for rank in self.ranks:
                rank.until("step")
            for rank in self.ranks:
                rank.send("cancel", **run)
            for error in [rank.until("error") for rank in self.ranks]:
                self.assertIn(error["class"], ("cancelled", "peer_lost"), error)
                self.assertNotIn("retire", error)
            self.assert_close(self.result(self.ranks[2:], **params), want)

    def test_next_video_reuses_the_split_layers(self):
        ranks = self.ranks[:2]
        params = {"model": "ltx", "step_cache": "first_block threshold=0.2", "steps": 6}
        fresh = self.result(ranks, **params)
        self.result(ranks, awake=True, prompt="a fox", width=96, **params)
        reused = self.result(ranks, awake=True, **params)
        self.assertEqual((fresh["copies"], reused["copies"]), (1, 0))
        self.assert_close(reused, fresh, atol=0)

        run = self.start(ranks, awake=True, **params | {"steps": 900})
        for rank in ranks:
            rank.until("step")
        for rank in ranks:
            rank.send("cancel", **run)
        self.assertEqual([rank.until("error").get("retire") for rank in ranks], [None, None])
        for order in (ranks, ranks[::-1], [ranks[1], self.ranks[2]]):  # in the last, rank 0 has only another peer
            self.assert_close(self.result(order, awake=True, **params), fresh, atol=0)

    def test_ranks_skip_the_steps_that_one_rank_skips(self):
        for model, cache, lora in (("wan-lora", "first_block threshold=0.2", "lightning"), ("wan-lora", TAYLORSEER, ""),
                                   ("ltx", "first_block threshold=0.2", ""), ("ltx", "mag mag_ratios=[1]", ""),
                                   ("ltx2", TAYLORSEER, "")):
            with self.subTest(model, cache=cache):
                params = {"model": model, "steps": 4 if cache == TAYLORSEER else 12, "lora": lora}
                split, alone = (self.result(self.ranks[:n], step_cache=cache, **params) for n in (2, 1))
                effect = (alone["media"][0] - self.result(self.ranks[:1], **params)["media"][0]).abs().max().item()
                self.assertGreater(effect, 0)
                self.assert_close(split, alone, atol=effect / 10)

    def test_later_videos_reuse_the_compiled_code(self):
        for params in ({"model": "ltx"}, {"model": "wan-lora", "lora": "anime", "step_cache": "first_block"}):
            with self.subTest(**params):
                ranks = self.ranks[:2]
                first, second = (self.result(order, compile="counting", **params) for order in (ranks, ranks[::-1]))
                self.assertEqual((first["graphs"] > 0, second["graphs"]), (True, 0))
                self.assert_close(second, self.result(ranks, **params))

    def test_cancel_closes_the_lane_only_during_compilation(self):
        rank = self.spawn()
        for backend, event, retire in (("counting", "step", None), ("endless", "warning", True)):
            run = self.start([rank], model="ltx", compile=backend, steps=900)
            rank.until(event)
            rank.send("cancel", **run)
            self.assertEqual(rank.until("error").get("retire"), retire)

    def test_attention_backend(self):
        ranks = [self.spawn(), self.spawn()]
        default, math = (self.result(ranks, model="wan-lora", backend=backend) for backend in ("", "_native_math"))
        self.assert_close(math, default)
        self.assertFalse(torch.equal(math["media"][0], default["media"][0]), "another kernel rounds differently")
        self.start(ranks, model="ltx", backend="_native_math")  # each rank would attend to only its own tokens
        self.assertIn("does not work on several GPUs", str([rank.until("error") for rank in ranks]))
