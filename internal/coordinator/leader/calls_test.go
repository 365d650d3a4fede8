package leader

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

func TestCalls_AreRetriedWithBackoff(t *testing.T) {
	transient := errors.New("connection refused")
	for name, c := range map[string]struct {
		err     error
		timeout time.Duration
		tries   int
		took    time.Duration
	}{
		"success":                 {nil, callTimeout, 1, 0},
		"transient error":         {transient, callTimeout, callTries, (1 + 2 + 4) * callBackoff},
		"invalid template":        {msg.ErrTemplate, callTimeout, 1, 0},
		"changed template":        {msg.ErrTemplateVersion, callTimeout, 1, 0},
		"conflicting manifest":    {msg.ErrPublished, callTimeout, 1, 0},
		"timeout keeps the cause": {transient, 2 * callBackoff, 2, 2 * callBackoff},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				started := time.Now()
				tries := 0
				err := doWithRetries(ctx, func() error { tries++; return c.err })
				if took := time.Since(started); !errors.Is(err, c.err) || tries != c.tries || took != c.took {
					t.Errorf("got %v after %d tries in %s, want %v after %d in %s", err, tries, took, c.err, c.tries, c.took)
				}
			})
		})
	}
}
