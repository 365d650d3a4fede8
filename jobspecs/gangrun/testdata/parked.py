"""A runner that parks models, with the standard library alone. A model is a text, which each run returns as a path."""

import pathlib

import gangrun


def load(model: gangrun.Model) -> str:
    return pathlib.Path(model.dir, "weights").read_text()


gangrun.serve(load, lambda text, _: text)
