"""gangrun turns a Python program into a gangd runner, which loads its weights once and then serves one gang after another.

    import gangrun
    from gangrun.diffusers.mp4 import write_video

    def load():  # once per process
        return WanPipeline.from_pretrained(MODEL, torch_dtype=torch.bfloat16, device_map="cuda")

    def render(pipe, run):  # once per gang
        generator = torch.Generator().manual_seed(run.params.get("seed", 0))
        frames = pipe(run.params["prompt"], **run.diffusers(pipe, generator)).frames[0]
        return write_video(os.path.join(run.output_dir, "video.mp4"), frames, fps=16)

    gangrun.serve(load, render, model=MODEL)

`"cuda"` is the rank's own GPU if torch is imported before `serve` is called. `Run.diffusers` adds progress, checkpoints and
cancellation to a diffusers pipeline, and `Run.step` adds them to a loop of your own. The CUDA and NCCL code has never run on a
GPU.

gangrun needs only the standard library of CPython 3.9 or newer. Its extras add the `diffusers` and `engine` runners. It is not
on PyPI, so install the wheel in `share/gangd/python`, or a clone or git URL of gangd:

    pip install ./jobspecs/gangrun
    pip install "gangrun[diffusers] @ git+file://localhost/path/to/gangd#subdirectory=jobspecs/gangrun"

The version ends with a digest of the code, so the same commands upgrade any other build.

Where you cannot use pip, copy `share/gangd/jobspecs/wan/gangrun.py` beside your script. That file holds the whole package,
except `gangrun.engine` and `gangrun.testing`.

When you start the program without a cluster, directly or under `torchrun`, it renders one gang and prints what it would report.
`-h` lists the flags. One of them finds state that is missing from checkpoints:

    python runner.py --params '{"prompt": "a cat", "steps": 20}' --out /tmp/check --verify-resume

This renders three times on one rank: undisturbed, with a checkpoint halfway (or at `--checkpoint-at STEP`), and resumed. If the
last stage or chunk begins after the halfway point, it also resumes there. It compares each step's CRC and the output file, and
prints one of these verdicts:

- `exact`: the resumed run equals the undisturbed run. Only this verdict exits with 0.
- `refused`: no checkpoint can be written.
- `differs`: state is missing from the checkpoint. Do not give such gangs a `checkpoint` block.
- `nondeterministic`: two uninterrupted runs already differ.
- `failed`: a run failed, or produced nothing to compare.
"""

from ._distributed.group import GROUP_TIMEOUT as GROUP_TIMEOUT
from ._errors import Cancelled, Error
from ._errors import ProtocolError as ProtocolError
from ._keeper import PROTOCOL as PROTOCOL
from ._model import Model
from ._rng import get_rng_state, set_rng_state
from ._run import Run
from ._serve import serve
from ._version import compute_version

__version__ = compute_version()
__all__ = ["serve", "Run", "Model", "Error", "Cancelled", "get_rng_state", "set_rng_state"]
