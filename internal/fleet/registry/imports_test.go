package registry

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

func TestAnImageIsRefusedOnlyAfterRepeatedBuildFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		im := newImports(Config{Log: hclog.NewNullLogger()}, nil, nil)
		// attempt waits for the next import, and ends it with cause.
		attempt := func(cause error) (waited time.Duration, err error) {
			for began := time.Now(); ; time.Sleep(time.Second) {
				if job, err := im.join("wan:1"); err == nil {
					im.finish(<-im.queue, cause)
					return time.Since(began), job.err
				}
			}
		}
		for range 2 * maxBuilds {
			if _, err := attempt(errors.New("connection refused")); !errors.Is(err, gang.ErrNotNow) {
				t.Fatalf("with the OCI registry down: %v", err)
			}
		}
		for i, backoff := range []time.Duration{10, 10, 20, 40, 80} {
			waited, err := attempt(catalog.ErrBuild)
			if refused := errors.As(err, new(*gang.RefusedError)); refused != (i == maxBuilds-1) || waited != (backoff+1)*time.Second {
				t.Fatalf("build %d, after %s: %v", i+1, waited, err)
			}
		}
		if _, err := attempt(nil); err != nil {
			t.Fatalf("after a repair: %v", err)
		}
		if _, err := attempt(catalog.ErrBuild); !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("the first failure after a success: %v", err)
		}
	})
}
