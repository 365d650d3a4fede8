package main

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
)

// openParkingLane starts a runner with parking enabled, as one of two ranks on its node. The runner therefore holds
// half of each model's bytes.
func openParkingLane(t *testing.T, args ...string) *lane {
	t.Setenv(runner.EnvParking, "1")
	t.Setenv("LOCAL_WORLD_SIZE", "2")
	return connectLane(t, func() int { return runMain(t.Context(), args) })
}

// exchange sends a request, and requires the wanted response. It ignores the text of a ModelError.
func (l *lane) exchange(request, want runner.Message) {
	l.t.Helper()
	l.send(request)
	got := l.receive()
	if e, ok := got.(runner.ModelError); ok {
		e.Message = ""
		got = e
	}
	if got != want {
		l.t.Fatalf("the response to %+v is %+v, want %+v", request, got, want)
	}
}

func (l *lane) wake(id int) {
	l.t.Helper()
	l.exchange(runner.Wake{ID: id}, runner.Ready{ID: id, ModelDigest: modelDigest})
}

// render runs a tiny video, and returns its bytes.
func (l *lane) render(attempt int) []byte {
	l.t.Helper()
	l.sendOrder(attempt, json.RawMessage(`{"width": 64, "height": 64, "frames": 2, "clips": 2, "steps": 2}`))
	for {
		switch m := l.receive().(type) {
		case runner.Failure:
			l.t.Fatal(m.Message)
		case runner.Result:
			content, err := os.ReadFile(m.Path)
			if err != nil {
				l.t.Fatal(err)
			}
			return content
		}
	}
}

// loadRequest returns a request to load the named model with a budget of maxMiB for the whole lane.
func loadRequest(id int, name string, maxMiB int64) runner.Load {
	return runner.Load{ID: id, Model: runner.Model{Name: name}, MaxBytes: maxMiB << 20}
}

func TestParking_KeepsVideosIdentical(t *testing.T) {
	want := openLane(t, func() int { return runMain(t.Context(), nil) }).render(1)
	l := openParkingLane(t, "-model-mib", "2")
	l.exchange(loadRequest(1, "a", 8), runner.Loaded{ID: 1, Bytes: 1 << 20})
	l.exchange(loadRequest(2, "b", 8), runner.Loaded{ID: 2, Bytes: 1 << 20})
	for i, id := range []int{1, 2, 1} {
		l.wake(id)
		if !bytes.Equal(l.render(i+1), want) {
			t.Errorf("video %d differs from that of a lane without parking", i+1)
		}
	}
}

func TestParking_RespectsTheBudget(t *testing.T) {
	l := openParkingLane(t, "-model-mib", "big=6")
	l.exchange(loadRequest(1, "big", 5), runner.ModelError{ID: 1, Class: runner.ClassTooLarge, Bytes: 6 << 20})
	l.exchange(loadRequest(2, "big", 6), runner.Loaded{ID: 2, Bytes: 3 << 20})
	l.exchange(runner.Evict{ID: 2}, runner.Evicted{ID: 2})
	l.exchange(loadRequest(3, "big", 0), runner.Loaded{ID: 3})
	l.wake(3)
	l.exchange(runner.Evict{ID: 3}, runner.Evicted{ID: 3})
}

func TestParking_InjectsFaults(t *testing.T) {
	l := openParkingLane(t, "-model-mib", "0", "-fail-wake", "a", "-fail-load", "c")
	l.exchange(loadRequest(1, "a", 1), runner.Loaded{ID: 1})
	l.wake(1)
	l.exchange(loadRequest(2, "b", 1), runner.Loaded{ID: 2})
	l.wake(2)
	l.exchange(runner.Wake{ID: 1}, runner.ModelError{ID: 1, Class: runner.ClassWake})
	l.exchange(runner.Evict{ID: 1}, runner.Evicted{ID: 1})
	l.exchange(loadRequest(3, "a", 1), runner.Loaded{ID: 3})
	l.wake(3)
	l.exchange(loadRequest(4, "c", 1), runner.ModelError{ID: 4, Class: runner.ClassBadModel})
}

func TestModelOptions_RejectInvalidSizes(t *testing.T) {
	for _, text := range []string{"", "a=", "-1", "a=1GiB", "9999999"} {
		if new(modelOptions).setSize(text) == nil {
			t.Errorf("setSize(%q) succeeded, want an error", text)
		}
	}
}
