package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"time"
)

// scriptTimeout is longer than the script's own timeout for starting an agent.
const scriptTimeout = 3 * time.Minute

// scriptHost runs machines through terraform/dev/cloud.sh.
type scriptHost struct{ script, dataDir, group string }

func (h scriptHost) boot(m machine) error { return h.run("boot", h.group, m.Name, m.ID) }

func (h scriptHost) notify(m machine) error {
	return h.run("notify", m.Name, m.TerminateAt.Format(time.RFC3339))
}

func (h scriptHost) terminate(m machine) error { return h.run("terminate", m.Name) }

func (h scriptHost) run(verb string, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, h.script, append([]string{verb, h.dataDir}, args...)...)
	cmd.WaitDelay = 10 * time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, bytes.TrimSpace(out))
	}
	return nil
}
