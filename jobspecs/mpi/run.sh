#!/bin/sh
# Every member runs this once. Only member 0 goes on to mpirun.
set -e
[ "$NODE_RANK" = 0 ] || exit 0
exec mpirun -np "$GANGD_GPUS" "$@"
