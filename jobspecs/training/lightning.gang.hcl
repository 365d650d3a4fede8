# Register training.nomad.hcl with a Python that has Lightning, then:
#
#   gangd submit -o model jobspecs/training/lightning.gang.hcl

gang "lightning" {
  template      = "training"
  tier          = "background"
  gpus          = 2
  gpus_per_node = 1

  files = ["train_lightning.py"]
  args  = ["train_lightning.py", "--checkpoint-dir=$${GANGD_CHECKPOINT_DIR}", "--output-dir=$${GANGD_OUTPUT_DIR}"]

  checkpoint {}
}
