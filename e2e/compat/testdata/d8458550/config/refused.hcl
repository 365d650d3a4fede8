# Readable, but no agent would accept it: a submission has at most 4,096 gangs.
gang "a" {
  template = "ddim"
  gpus     = 1
  array    = "0-1023"
}
gang "b" {
  template = "ddim"
  gpus     = 1
  array    = "0-1023"
}
gang "c" {
  template = "ddim"
  gpus     = 1
  array    = "0-1023"
}
gang "d" {
  template = "ddim"
  gpus     = 1
  array    = "0-1023"
}
gang "e" {
  template = "ddim"
  gpus     = 1
  array    = "0-1023"
}
