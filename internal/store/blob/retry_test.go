package blob

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRetry_StopsAfterMaxAttempts(t *testing.T) {
	s := openStore(t, "mem://")
	broken := &brokenCreator{}
	s.backend = broken
	if _, err := s.PutContent(t.Context(), "artifacts/sea-1/", strings.NewReader("x"), "", ""); !errors.Is(err, errBroken) {
		t.Fatalf("PutContent returned %v, want errBroken", err)
	}
	if broken.calls != s.retry.attempts {
		t.Errorf("%d attempts, want %d", broken.calls, s.retry.attempts)
	}
}

func TestPersistent_RetriesForAMinute(t *testing.T) {
	for outage, want := range map[time.Duration]error{8 * time.Second: nil, time.Minute: nil, 70 * time.Second: errBroken} {
		synctest.Test(t, func(t *testing.T) {
			s := &Store{retry: defaultBackoff}
			started := time.Now()
			err := s.Persistent().mutate(t.Context(), 0, func(context.Context) error {
				if time.Since(started) < outage {
					return errBroken
				}
				return nil
			})
			if !errors.Is(err, want) {
				t.Errorf("an outage of %s: got %v, want %v", outage, err, want)
			}
		})
	}
}

var errBroken = errors.New("connection reset")

type brokenCreator struct{ calls int }

func (c *brokenCreator) create(context.Context, string, io.Reader, string) error {
	c.calls++
	return errBroken
}
