"""render.py on several ranks over gloo. The test plays the keeper, and the same processes serve every run."""

import itertools
import os
import signal
import socket
import tempfile
import unittest
from unittest import mock

import torch

import gangrun
from gangrun.diffusers import render, tiny_model

from ..rank import Rank

RANKS = 5  # one more than the model has heads
TOLERANCE = 1e-4  # of float32 latents: matrix products of other shapes round differently


def serve(path):
    """Runs render.py, but saves the last latents and this rank's share of the tokens instead of a video."""
    def observed(loaded, run):
        pipe, seen, step = loaded[0], {}, run.step
        pipe.register_to_config(expand_timesteps=run.params.pop("expand_timesteps", False))
        run.step = lambda i, n, state, check: (seen.update(latents=check), step(i, n, state, check))
        if run.params.pop("unreachable", False):
            with mock.patch.dict(os.environ, GLOO_SOCKET_IFNAME="missing"):
                run.init_process_group("gloo")
        render.LORA_DIR = run.params.pop("lora_dirs", [""] * run.world)[run.rank]
        if run.params.pop("blocking", False):
            run.wait = lambda work: work.wait()
        tokens = []  # the first call has this rank's share; some later ones have the verification's sample
        with pipe.transformer.blocks[1].ffn.register_forward_hook(lambda _, __, output: tokens.append(output.shape[1])):
            render.render(loaded, run)
        torch.save({**seen, "tokens": tokens[0]}, path + ".pt")
        return path + ".pt"

    os.environ["GANGD_RUNNER_SOCKET"] = path
    render.MODEL, render.write_video = os.path.dirname(path), lambda *_: None
    gangrun.serve(render.load, observed)


class RanksTest(unittest.TestCase):
    numbers = itertools.count(1)

    @classmethod
    def setUpClass(cls):
        cls.dir = cls.enterClassContext(tempfile.TemporaryDirectory())
        tiny_model.save("wan-lora", cls.dir)
        cls.ranks = [cls.spawn() for _ in range(RANKS)]

    @classmethod
    def spawn(cls):
        rank = Rank(f"{cls.dir}/{next(cls.numbers)}.sock", serve)
        cls.addClassCleanup(rank.close)
        rank.until("ready")
        return rank

    def start(self, ranks, **params):
        """Orders a run and returns its identity. None stands for a rank that never arrives."""
        with socket.create_server(("127.0.0.1", 0)) as free:
            env = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free.getsockname()[1])}
        run = {"gang": "test", "attempt": next(self.numbers)}
        params = {"prompt": "a cat", "width": 48, "height": 48, "frames": 9, "steps": 4, **params}
        for i, rank in enumerate(ranks):
            if rank:
                rank.send("run", **run, rank=i, world=len(ranks), env=env, params=params, output_dir="", checkpoint_dir="")
        return run

    def start_long(self, ranks, **params):
        run = self.start(ranks, steps=900, **params)
        for rank in ranks:
            rank.until("step")
        return run

    def cancel(self, ranks, run):
        for rank in ranks:
            rank.send("cancel", **run)
        for rank in ranks:
            error = rank.until("error")
            self.assertIn(error["class"], ("cancelled", "peer_lost"))
            self.assertNotIn("retire", error)

    def results(self, ranks, **params):
        self.start(ranks, **params)
        return [torch.load(rank.until("result")["path"]) for rank in ranks]

    def assert_equal_to_one_rank(self, ranks, **params):
        """Returns the number of tokens that each rank computed."""
        alone, results = self.results(ranks[:1], **params)[0], self.results(ranks, **params)
        torch.testing.assert_close(results[0]["latents"], alone["latents"], rtol=0, atol=TOLERANCE)
        for result in results:
            self.assertTrue(torch.equal(result["latents"], results[0]["latents"]))
        return [result["tokens"] for result in results]

    def test_lora_on_several_ranks(self):
        self.assertEqual(self.assert_equal_to_one_rank(self.ranks[:3], lora="anime", steps=2), [9, 9, 9])

    def test_lora_that_differs_between_nodes_blames_no_gpu(self):
        directories = [f"{self.dir}/node{i}" for i in range(2)]
        for directory, name in zip(directories, ("anime", "film"), strict=True):
            os.mkdir(directory)
            os.link(f"{self.dir}/loras/{name}.safetensors", f"{directory}/style.safetensors")
        self.start(self.ranks[:2], lora="style", lora_dirs=directories)
        self.assertEqual([rank.until("error")["class"] for rank in self.ranks[:2]], ["bad_params"] * 2)

    def test_ranks_share_the_tokens(self):
        a, b, c, d, e = self.ranks
        self.assertEqual(self.assert_equal_to_one_rank([a, b]), [14, 13])
        self.assertEqual(self.assert_equal_to_one_rank([c, a, d]), [9, 9, 9])
        self.assertEqual(self.assert_equal_to_one_rank([e, d, c, b, a]), [6, 6, 5, 5, 5])
        self.assertEqual(self.assert_equal_to_one_rank([b, e, a, c], width=16, height=16), [1, 1, 1, 0])
        self.assertEqual(self.assert_equal_to_one_rank([d, b], expand_timesteps=True), [14, 13])

    def test_cancel(self):
        for blocking in (False, True):
            self.cancel(self.ranks[:3], self.start_long(self.ranks[:3], blocking=blocking))
            self.assert_equal_to_one_rank(self.ranks[1:4])

    def test_killed_peer(self):
        victim, survivor = self.spawn(), self.ranks[0]
        self.start_long([victim, survivor])
        victim.process.kill()
        error = survivor.until("error")
        self.assertEqual((error["class"], error["retryable"]), ("peer_lost", True), error)
        self.assert_equal_to_one_rank(self.ranks[:2])

    def test_unresponsive_peer(self):
        victim, survivors = self.spawn(), self.ranks[:2]
        run = self.start_long([*survivors, victim])
        os.kill(victim.process.pid, signal.SIGSTOP)
        self.results(self.ranks[-1:])  # meanwhile the survivors reach a collective
        self.cancel(survivors, run)
        self.assert_equal_to_one_rank(self.ranks[:3])

    def test_peer_that_never_arrives(self):
        a, b = self.ranks[:2]
        for ranks in ([a, b, None], [None, a, b]):
            run = self.start(ranks)
            self.results(self.ranks[-1:])  # meanwhile the others reach the rendezvous
            self.cancel([a, b], run)
        self.assert_equal_to_one_rank(self.ranks[:3])

    def test_failed_connection(self):
        self.start(self.ranks[:1], unreachable=True)
        self.ranks[0].until("error")
        self.assert_equal_to_one_rank(self.ranks[:2])
