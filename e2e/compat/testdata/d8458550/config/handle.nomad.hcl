# Each dispatch submits a gang.
job "handle" {
  type      = "batch"
  namespace = "gangs"

  parameterized {
    meta_required = ["word"]
  }

  group "gang" {
    task "gang" {
      driver = "gang"

      config {
        template = "script"
        gpus     = 1
        args     = ["-ec", "echo ${NOMAD_META_word} >$GANGD_OUTPUT_DIR/word"]
      }
    }
  }
}
