package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/gangd/gangd/internal/node/runner"
)

// parkedBytes is the size of each of the parking runner's models.
const parkedBytes = 64 << 20

// serveParking acts as a runner that parks models. A model's digest is the content of its file. A run allocates the
// number of MiB in its params, and never ends.
func serveParking() int {
	nc, err := net.Dial("unix", os.Getenv(runner.EnvSocket))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	conn := runner.NewConn(nc, runner.ToRunner)
	digests := make(map[int]string)
	local, _ := strconv.Atoi(os.Getenv("LOCAL_RANK"))
	fmt.Printf("opened for %s\n", os.Getenv(runner.EnvModel))
	err = conn.Send(runner.Hello{Protocol: runner.Protocol, LocalRank: local, PID: os.Getpid(), Parking: os.Getenv(runner.EnvParking) == "1"})
	for err == nil {
		var message runner.Message
		message, err = conn.Receive()
		switch m := message.(type) {
		case runner.Load:
			digests[m.ID], err = loadParked(m, local)
			if err == nil {
				err = conn.Send(runner.Loaded{ID: m.ID})
			} else {
				err = conn.Send(runner.ModelError{ID: m.ID, Class: runner.ClassLoad, Message: err.Error()})
			}
		case runner.Wake:
			err = conn.Send(runner.Ready{ID: m.ID, ModelDigest: digests[m.ID]})
		case runner.Evict:
			err = conn.Send(runner.Evicted(m))
		case runner.Order:
			var mib int
			_, err = fmt.Sscanf(string(m.Params), `{"mib":%d}`, &mib)
			if err == nil && local == 0 {
				_, err = syscall.Mmap(-1, 0, mib<<20, syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE|syscall.MAP_POPULATE)
			}
		}
	}
	fmt.Fprintln(os.Stderr, err)
	return 1
}

func loadParked(load runner.Load, local int) (digest string, err error) {
	fmt.Printf("loading %s into %s\n", load.Model.Name, load.SharedDir)
	content, err := os.ReadFile(filepath.Join(load.Model.Dir, "model"))
	if err != nil || local != 0 {
		return string(content), err
	}
	if err := os.Mkdir(filepath.Join(load.Model.Dir, "new"), 0o700); !errors.Is(err, syscall.EROFS) {
		return "", fmt.Errorf("the model's directory is not mounted read-only: %v", err)
	}
	f, err := os.Create(filepath.Join(load.SharedDir, "weights"))
	if err != nil {
		return "", err
	}
	defer f.Close()
	// The keeper must neither measure nor remove what a link points to.
	return string(content), errors.Join(syscall.Fallocate(int(f.Fd()), 0, 0, parkedBytes), os.Symlink(load.Model.Dir, filepath.Join(load.SharedDir, "link")))
}
