"""Starts the runner as `python -m gangrun.diffusers`."""

from gangrun.diffusers.render import main

if __name__ == "__main__":
    main()
