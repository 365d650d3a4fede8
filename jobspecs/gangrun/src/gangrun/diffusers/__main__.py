"""The command gangrun-diffusers."""

import sys


def main() -> None:
    try:
        from gangrun.diffusers import render
    except ModuleNotFoundError as e:
        sys.exit(f"gangrun-diffusers: {e}; install gangrun with its extra [diffusers]")
    render.main()


if __name__ == "__main__":
    main()
