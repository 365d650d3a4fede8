package task

import (
	"bytes"
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/nomad/plugin"
)

// The newest events reach Nomad, and the number of dropped events is logged once.
func TestEventQueue_LogsDroppedEvents(t *testing.T) {
	var log bytes.Buffer
	m := newEventQueue(hclog.New(&hclog.LoggerOptions{Output: &log}))
	for i := range maxQueuedEvents + 3 {
		m.put(plugin.TaskEvent{Message: strconv.Itoa(i)})
	}
	ctx, cancel := context.WithCancel(t.Context())
	var taken []string
	_ = m.deliver(ctx, func(e plugin.TaskEvent) {
		taken = append(taken, e.Message)
		if len(taken) == maxQueuedEvents {
			m.put(plugin.TaskEvent{Message: "more"})
		}
		if e.Message == "more" {
			cancel()
		}
	})
	if len(taken) != maxQueuedEvents+1 || taken[0] != "3" {
		t.Errorf("%d events reached Nomad, the first is %q", len(taken), taken[0])
	}
	if strings.Count(log.String(), "[WARN]") != 1 || !strings.Contains(log.String(), "dropped=3") {
		t.Errorf("logged: %s", log.String())
	}
}
