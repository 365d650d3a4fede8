package spot

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// pollInterval is much shorter than the shortest notice period, which is 30 s.
	pollInterval = time.Second
	// pollTimeout limits one poll.
	pollTimeout = 5 * time.Second
	// shortNotice is the minimum notice period of clouds whose notices have no time.
	shortNotice = 30 * time.Second
	// maxResponseBytes limits the size of a service's response, and of a notice file.
	maxResponseBytes = 1 << 20
	// maxReasonBytes limits the length of the reason, which is sent to gangd with each hello.
	maxReasonBytes = 1 << 10
)

// Notice is a termination notice: when the node will be gone, and why. The zero value means that no termination is scheduled.
type Notice struct {
	GoneAt time.Time
	Reason string
	// estimated is true if the source gave no time, so that GoneAt is estimated from the time of the poll.
	estimated bool
}

// Source is a source of termination notices, which Watch polls.
type Source interface {
	poll(ctx context.Context, now time.Time) (Notice, error)
}

// Parse returns the Source for a configuration value: "aws", "gcp", "azure" or "file:/PATH".
func Parse(s string) (Source, error) {
	// A metadata service is local to the node, so requests must bypass any proxy.
	client := &http.Client{Transport: &http.Transport{Proxy: nil, MaxIdleConns: 1, IdleConnTimeout: time.Minute}}
	switch path, isFile := strings.CutPrefix(s, "file:"); {
	case isFile && filepath.IsAbs(path):
		return file(path), nil
	case s == "aws":
		return &aws{service: service{client, "http://169.254.169.254"}}, nil
	case s == "gcp":
		return gcp{service{client, "http://metadata.google.internal"}}, nil
	case s == "azure":
		return &azure{service: service{client, "http://169.254.169.254"}}, nil
	}
	return nil, fmt.Errorf(`%q must be one of "aws", "gcp", "azure" or "file:/PATH"`, s)
}

// Watch polls a source until ctx ends, and calls notify for each change of the notice. While polls fail, the last
// notice stays in effect.
func Watch(ctx context.Context, from Source, log hclog.Logger, notify func(Notice)) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var previous Notice
	failing := false
	for {
		n, err := poll(ctx, from)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && !failing:
			log.Warn("failed to poll for termination notices; retrying every second", "error", err)
		case err == nil && n.differsFrom(previous):
			log.Info("termination notice received", "gone_at", n.GoneAt, "reason", n.Reason)
			previous = n
			notify(n)
		}
		failing = err != nil
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func poll(ctx context.Context, from Source) (Notice, error) {
	timeout := pollTimeout
	if slow, ok := from.(interface{ timeout() time.Duration }); ok {
		timeout = slow.timeout()
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	n, err := from.poll(ctx, time.Now())
	if err == nil && n.Reason != "" && n.GoneAt.IsZero() {
		return Notice{}, fmt.Errorf("the node will be terminated at an unspecified time: %.200s", n.Reason)
	}
	n.Reason = n.Reason[:min(len(n.Reason), maxReasonBytes)]
	return n, err
}

// differsFrom reports whether n is a change from the previous notice. An estimated time that has only moved later is
// not a change, so the first estimate stays in effect.
func (n Notice) differsFrom(previous Notice) bool {
	laterEstimate := n.estimated && !previous.GoneAt.IsZero() && n.GoneAt.After(previous.GoneAt)
	sameTime := n.GoneAt.Equal(previous.GoneAt) || laterEstimate
	return n.Reason != previous.Reason || !sameTime
}
