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
	// lookEvery is shorter than the shortest notice, 30 s, by far.
	lookEvery = time.Second
	// lookTimeout bounds one look.
	lookTimeout = 5 * time.Second
	// shortNotice is what clouds that name no time give at least.
	shortNotice = 30 * time.Second
	// maxAnswerBytes bounds what a service may answer, and a file hold.
	maxAnswerBytes = 1 << 20
	// maxReasonBytes bounds what gangd is told of it with each hello.
	maxReasonBytes = 1 << 10
)

// Notice says when the node will be gone, and by whose word; a zero one that
// nobody wants it back.
type Notice struct {
	GoneAt time.Time
	Reason string
	// reckoned: the source names no time, and GoneAt counts from when it was asked.
	reckoned bool
}

// Source is asked again and again whether there is a notice.
type Source interface {
	look(ctx context.Context, now time.Time) (Notice, error)
}

// Parse reads the words of a configuration: "aws", "gcp", "azure" or "file:/PATH".
func Parse(s string) (Source, error) {
	// A metadata service is on the node itself: no proxy leads there.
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

// Watch tells of each change of the notice, until ctx ends. What was heard stands
// while the source cannot be asked.
func Watch(ctx context.Context, from Source, log hclog.Logger, tell func(Notice)) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	var heard Notice
	failing := false
	for {
		n, err := look(ctx, from)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && !failing:
			log.Warn("failed to poll for termination notices; retrying every second", "error", err)
		case err == nil && n.differs(heard):
			log.Info("termination notice received", "gone_at", n.GoneAt, "reason", n.Reason)
			heard = n
			tell(n)
		}
		failing = err != nil
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func look(ctx context.Context, from Source) (Notice, error) {
	timeout := lookTimeout
	if slow, ok := from.(interface{ timeout() time.Duration }); ok {
		timeout = slow.timeout()
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	n, err := from.look(ctx, time.Now())
	if err == nil && n.Reason != "" && n.GoneAt.IsZero() {
		return Notice{}, fmt.Errorf("the node will be terminated at an unspecified time: %.200s", n.Reason)
	}
	n.Reason = n.Reason[:min(len(n.Reason), maxReasonBytes)]
	return n, err
}

// differs reports whether there is news in a notice. Of one whose time is reckoned
// the first word stands.
func (n Notice) differs(heard Notice) bool {
	same := n.GoneAt.Equal(heard.GoneAt) || n.reckoned && !heard.GoneAt.IsZero() && n.GoneAt.After(heard.GoneAt)
	return n.Reason != heard.Reason || !same
}
