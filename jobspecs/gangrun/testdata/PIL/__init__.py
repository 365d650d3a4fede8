"""An imitation of what render.py uses of Pillow: a picture is a text."""
