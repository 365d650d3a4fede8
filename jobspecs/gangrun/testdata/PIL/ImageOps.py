def fit(image, size):
    return f"{image} of {size}"
