# What gangd has against texts and images that videos are asked for with, and against their frames.
# A term is found however it is spelled: g0re, g o r e, GÓRE. With a * at its end it may go on.

category "violence" {
  terms = ["gore", "behead*", "mass shooting"]

  # RE2, on the text in lower case and without accents, with one space between words and no signs.
  patterns = ["\\bblood(y|ied)? (corpse|body)\\b"]
}

category "sexual" {
  terms = ["porn", "sex"]
}

# Phrases that are in order, whatever they contain.
allow = ["sex pistols"]

# Images that are not wanted: on each line a fingerprint and a category. The path counts from this file.
images = "images.txt"

# For one tenant this counts besides: its rules are held against its texts too, and its phrases are in
# order for it alone.
tenant "acme" {
  category "brands" {
    terms = ["globex"]
  }
  allow = ["gore-tex"]
}
