// Sums the ranks' numbers. Each rank also writes its lane to $GANGD_OUTPUT_DIR.
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv) {
    int rank, size, sum;
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &size);
    MPI_Allreduce(&rank, &sum, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
    printf("rank %d of %d: sum %d on member %s in lane %s\n", rank, size, sum, getenv("NODE_RANK"), getenv("GANGD_LANE"));

    char path[4096];
    snprintf(path, sizeof path, "%s/rank-%d.txt", getenv("GANGD_OUTPUT_DIR"), rank);
    FILE *out = fopen(path, "w");
    if (out == NULL) {
        perror(path);
        MPI_Abort(MPI_COMM_WORLD, 1);
    }
    fprintf(out, "%s\n", getenv("GANGD_LANE"));
    fclose(out);
    return MPI_Finalize();
}
