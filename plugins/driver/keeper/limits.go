package keeper

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// minSharedMiB is what should be free in /dev/shm when ranks start: NCCL takes
// some MiB there for each pair of ranks, data loaders of PyTorch whole batches.
const minSharedMiB = 1024

// warnOfLimits tells what the node does not let ranks have, since programs that
// lack it end with a bus error, or with a message of NCCL's that names neither.
func (r *ranks) warnOfLimits() {
	sharedMiB := uint64(minSharedMiB)
	var shm unix.Statfs_t
	if err := unix.Statfs("/dev/shm", &shm); err == nil {
		sharedMiB = shm.Bavail * uint64(shm.Bsize) >> 20
	}
	locked := unix.Rlimit{Cur: unix.RLIM_INFINITY}
	if _, err := os.Stat("/dev/infiniband"); err == nil { // only RDMA locks much
		_ = unix.Getrlimit(unix.RLIMIT_MEMLOCK, &locked)
	}
	for _, lack := range lacks(sharedMiB, locked.Cur) {
		r.log.Warn(lack)
	}
}

func lacks(sharedMiB, lockedBytes uint64) []string {
	var all []string
	if sharedMiB < minSharedMiB {
		all = append(all, fmt.Sprintf("ranks may run out of shared memory: /dev/shm has %d MiB free, and should have %d; remove stale files, or enlarge it with mount -o remount,size=50%% /dev/shm",
			sharedMiB, minSharedMiB))
	}
	if lockedBytes != unix.RLIM_INFINITY {
		all = append(all, fmt.Sprintf("ranks may fail to use RDMA: they can lock %d KiB of memory, and the limit could not be raised; set LimitMEMLOCK=infinity for the service that runs Nomad",
			lockedBytes>>10))
	}
	return all
}
