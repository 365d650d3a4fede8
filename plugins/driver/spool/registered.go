package spool

import (
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// RegisteredDirs returns the directories of the lane's registered run.
func RegisteredDirs(alloc allocdir.Dir) ([]taskdir.OutputDir, error) {
	r, err := readRun(alloc.CurrentRun())
	return r.Dirs, err
}
