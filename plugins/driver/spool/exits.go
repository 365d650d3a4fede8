package spool

import (
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// exitsName is a directory in the spool. It has a file for each GPU, with the end of the last run that
// began on it. A leader gives a GPU to another run only once it has stored the end of the one before.
const exitsName = ".exits"

// RecordExit keeps the end of a run until another has ended on its first GPU.
func RecordExit(alloc allocdir.Dir, laneDir lane.Dir, gpus []string, exit *linkpb.RecordedExit) error {
	if alloc == "" || len(gpus) == 0 {
		return nil
	}
	content, err := proto.Marshal(exit)
	if err != nil {
		return err
	}
	spool, err := open(alloc, laneDir)
	if err != nil {
		return err
	}
	path := filepath.Join(spool, exitsName, url.PathEscape(gpus[0]))
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600) // nobody reads it while its keeper lives
}

// Exits returns the recorded ends of the lanes that are not live.
func Exits(stateDir string, live []string) []*linkpb.RecordedExit {
	dir := filepath.Join(Dir(stateDir), exitsName)
	files, _ := os.ReadDir(dir) // there is none before the first run
	var exits []*linkpb.RecordedExit
	for _, file := range files {
		exit := new(linkpb.RecordedExit)
		content, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil || proto.Unmarshal(content, exit) != nil {
			continue // a crash of the host has cut it short
		}
		if exit.GetLane() != "" && !slices.Contains(live, exit.GetLane()) {
			exits = append(exits, exit)
		}
	}
	return exits
}
