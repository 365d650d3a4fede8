# An all-reduce over two nodes. See docs/guides/training.md#mpi. In a writable copy of jobspecs:
#
#   mpicc -o jobspecs/mpi/allreduce jobspecs/mpi/allreduce.c
#   gangd submit jobspecs/mpi/allreduce.gang.hcl

gang "allreduce" {
  template      = "mpi"
  gpus          = 4
  gpus_per_node = 2

  command = "./run.sh"
  args    = ["./allreduce"]
  files   = ["run.sh", "allreduce"]
}
