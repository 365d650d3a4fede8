def load_image(path):
    with open(path) as file:
        image = file.read()
    if not image.startswith("picture"):
        raise OSError("cannot identify image file")
    return image


def export_to_video(frames, path, fps):
    with open(path, "w") as file:
        file.writelines(f"{float(value).hex()}\n" for value in frames)
