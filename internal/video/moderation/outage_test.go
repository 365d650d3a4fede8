package moderation

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/video/priority"
)

func TestClassifier_ReportsOutages(t *testing.T) {
	var status atomic.Int32
	respond := func(_ int, w http.ResponseWriter) {
		w.WriteHeader(int(status.Load()))
		io.WriteString(w, harmlessResponse)
	}
	inVirtualTime(t, ClassifierConfig{}, respond, func(t *testing.T, c *Classifier, _ *atomic.Int32) {
		for i, step := range []struct {
			status int32
			then   time.Duration
			want   time.Duration
		}{{400, time.Minute, 0}, {503, time.Minute, time.Minute}, {503, time.Minute, 2 * time.Minute}, {200, time.Minute, 0}, {503, time.Hour, 0}} {
			status.Store(step.status)
			for range 3 {
				if _, err := c.classify(t.Context(), priority.Rank{}, "a ball"); step.status == 503 && !strings.Contains(err.Error(), "503") {
					t.Errorf("the error lacks its cause: %v", err)
				}
			}
			time.Sleep(step.then)
			if got := c.outage(); got.For.Round(time.Minute) != step.want {
				t.Errorf("step %d: %+v, want %s", i, got, step.want)
			}
		}
	})
}

func TestClassifier_ReportsFramesThatFailWhilePromptsPass(t *testing.T) {
	for _, refusal := range []int{http.StatusRequestEntityTooLarge, http.StatusInternalServerError} {
		var status atomic.Int64
		respond := func(_ int, w http.ResponseWriter) {
			w.WriteHeader(int(status.Load()))
			io.WriteString(w, harmlessResponse)
		}
		inVirtualTime(t, ClassifierConfig{}, respond, func(t *testing.T, c *Classifier, _ *atomic.Int32) {
			classify := func() error { return new(Frames).classify(t.Context(), c, [][][]byte{{[]byte("frame")}}) }
			for range 5 {
				status.Store(int64(refusal))
				framesErr := classify()
				status.Store(http.StatusOK)
				if _, err := c.classify(t.Context(), priority.Rank{}, "a ball"); err != nil || framesErr == nil {
					t.Fatalf("the prompt's error is %v, and the frames' %v", err, framesErr)
				}
				time.Sleep(time.Minute)
			}
			if got := c.outage(); got.For.Round(time.Minute) != 5*time.Minute || !strings.Contains(got.Cause, http.StatusText(refusal)) {
				t.Errorf("after 5 minutes of status %d: %+v", refusal, got)
			}
			if err := classify(); err != nil || c.outage().Cause != "" {
				t.Errorf("after a success: error %v, %+v", err, c.outage())
			}
		})
	}
}

type fakeInstances int

func (n fakeInstances) Len() int                             { return int(n) }
func (n fakeInstances) Next(context.Context) (string, error) { return "instance.test", nil }

func TestClassifier_ThroughputGrowsWithInstances(t *testing.T) {
	respond := func(_ int, w http.ResponseWriter) {
		time.Sleep(time.Second)
		io.WriteString(w, harmlessResponse)
	}
	for n, want := range map[fakeInstances]time.Duration{1: 40 * time.Second, 40: time.Second} {
		inVirtualTime(t, ClassifierConfig{Concurrency: 3, Instances: n}, respond, func(t *testing.T, c *Classifier, _ *atomic.Int32) {
			var requests sync.WaitGroup
			start := time.Now()
			for range 120 {
				requests.Go(func() {
					if _, err := c.classify(t.Context(), priority.Rank{}, "a ball"); err != nil {
						t.Error(err)
					}
				})
			}
			requests.Wait()
			if time.Since(start) != want {
				t.Errorf("%d instances take %s, want %s", n, time.Since(start), want)
			}
		})
	}
}
