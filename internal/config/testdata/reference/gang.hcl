# Every block of a gang file, in the order of docs/reference/gang-file.md.

gang "train" {
  template = "training"
  gpus     = 8

  checkpoint {}
  topology {}
}
