package registry

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

func TestPinImages_LimitsFailedPulls(t *testing.T) {
	o := newOrigin(newFixture(t))
	for tag := 0; ; tag++ {
		_, err := o.try("acme", fmt.Sprint("app:", tag))
		if errors.As(err, new(*gang.RateLimitError)) && tag >= minLookupsPerMinute {
			break
		}
		if !errors.As(err, new(*gang.RefusedError)) || tag > 10*minLookupsPerMinute {
			t.Fatalf("tag %d: %v", tag, err)
		}
	}
	o.refused("other", "app:0", "not found")
}

func TestPullLimits_RefusalEnds(t *testing.T) {
	limits := newPullLimits()
	now := time.Unix(1e9, 0)
	limits.refuse(now, catalog.Pull{}, "", gang.Refuse("too large"))
	if err := errors.Join(limits.refused(now.Add(refusalTTL), catalog.Pull{}, ""), limits.refused(now, catalog.Pull{Policy: policy.Images{MaxMiB: 2}}, "")); err != nil {
		t.Errorf("after the expiry or a change of policy: %v", err)
	}
}
