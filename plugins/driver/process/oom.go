package process

import (
	"os"
	"strconv"
)

const ownOOMScoreAdj = "/proc/self/oom_score_adj"

// setOOMScoreAdj sets this process's oom_score_adj for the duration of a fork, and returns
// the function that restores it.
//
// Nomad's systemd unit sets -1000, and a rank that inherits it stalls at its memory limit
// instead of being killed. Changing the child after it starts would miss its first children.
// Errors are ignored: raising the value needs no privilege, and if it cannot be lowered the
// child can still be killed.
func setOOMScoreAdj(value int64) (restore func()) {
	previous, err := os.ReadFile(ownOOMScoreAdj)
	if err != nil {
		return func() {}
	}
	_ = os.WriteFile(ownOOMScoreAdj, strconv.AppendInt(nil, value, 10), 0)
	return func() { _ = os.WriteFile(ownOOMScoreAdj, previous, 0) }
}
