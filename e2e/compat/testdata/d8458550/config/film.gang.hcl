# Renders three small drafts, two at a time, then joins and upscales them.
#
#   nomad job run jobspecs/pipeline/upscale.nomad.hcl
#   gangd submit -o film jobspecs/pipeline/film.gang.hcl

gang "draft" {
  template = "ddim"
  gpus     = 1
  array    = "1-3%2"

  params = {
    prompt = "a ball bounces over the sea"
    seed   = "$${GANGD_ARRAY_INDEX}"
    steps  = 10
    clips  = 4
    frames = 20
    width  = 320
    height = 180
  }
}

gang "upscale" {
  template = "upscale"
  gpus     = 1
  inputs   = { clips = "draft" }
}
