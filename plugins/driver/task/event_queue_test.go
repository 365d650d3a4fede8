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
	queue := newEventQueue(hclog.New(&hclog.LoggerOptions{Output: &log}))
	for i := range maxQueuedEvents + 3 {
		queue.put(plugin.TaskEvent{Message: strconv.Itoa(i)})
	}
	ctx, cancel := context.WithCancel(t.Context())
	var taken []string
	_ = queue.deliver(ctx, func(e plugin.TaskEvent) {
		taken = append(taken, e.Message)
		if len(taken) == maxQueuedEvents {
			queue.put(plugin.TaskEvent{Message: "more"})
		}
		if e.Message == "more" {
			cancel()
		}
	})
	if len(taken) != maxQueuedEvents+1 || taken[0] != "3" {
		t.Errorf("%d events reached Nomad, the first is %q", len(taken), taken[0])
	}
	if strings.Count(log.String(), "[WARN]") != 1 || !strings.Contains(log.String(), "dropped=3") {
		t.Errorf("got log %s, want one warning about 3 dropped events", log.String())
	}
}
