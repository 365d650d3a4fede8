package task

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/retry"
)

const (
	selfCheckInterval = 5 * time.Second
	// selfCheckBytes is more than a lane writes to state_dir when it starts.
	selfCheckBytes = 256 << 10
	// failureReportDelay is how long a failed start is held back from Nomad, so that the failed self-check reaches
	// the leader first.
	failureReportDelay = 2 * time.Second
)

// selfCheck tests whether the node can start lanes. The leader excludes the node while it
// cannot. The test uses nothing from any job, so a job that merely fails cannot exclude a node.
type selfCheck struct {
	log     hclog.Logger
	changed chan<- struct{}

	probeMu sync.Mutex // separate from mu, so that a slow disk does not delay a heartbeat
	mu      sync.Mutex
	problem string
}

// currentProblem returns why the latest check failed, or "".
func (s *selfCheck) currentProblem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem
}

func (s *selfCheck) watch(ctx context.Context, stateDir string) {
	for s.run(stateDir); retry.Sleep(ctx, selfCheckInterval) == nil; {
		s.run(stateDir)
	}
}

// afterFailedStart delays Nomad's report of a failed start if the node is at fault. The leader would blame the gang
// if it learned of the failure before its cause.
func (s *selfCheck) afterFailedStart(ctx context.Context, stateDir string, diskLow bool) {
	s.run(stateDir)
	if s.currentProblem() != "" || diskLow {
		_ = retry.Sleep(ctx, failureReportDelay)
	}
}

func (s *selfCheck) run(stateDir string) {
	s.probeMu.Lock()
	defer s.probeMu.Unlock()
	problem := ""
	if err := probeDirectory(stateDir); err != nil {
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
			err = pathErr.Err // without the random file name
		}
		problem = strings.ToValidUTF8(fmt.Sprintf("cannot write to state_dir %s: %v", stateDir, err), "?")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if problem == s.problem {
		return
	}
	s.problem = problem
	if problem != "" {
		s.log.Error("self-check failed; the node takes no new gangs", "error", problem)
	} else {
		s.log.Info("self-check passes again")
	}
	mailbox.Notify(s.changed)
}

// probeDirectory writes incompressible data to an unlinked file.
func probeDirectory(dir string) error {
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".self-check-*")
	if err != nil {
		return err
	}
	err = os.Remove(f.Name())
	if err == nil {
		_, err = io.CopyN(f, rand.Reader, selfCheckBytes)
	}
	return errors.Join(err, f.Close())
}
