# Register training.nomad.hcl with a Python that has Transformers and Accelerate, then:
#
#   gangd submit -o model jobspecs/training/trainer.gang.hcl

gang "trainer" {
  template      = "training"
  tier          = "background"
  gpus          = 2
  gpus_per_node = 1

  files = ["train_transformers.py"]
  args  = ["train_transformers.py", "--checkpoint-dir=$${GANGD_CHECKPOINT_DIR}", "--output-dir=$${GANGD_OUTPUT_DIR}"]

  checkpoint {}
}
