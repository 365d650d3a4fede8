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
		_, err := o.pinOnce("acme", fmt.Sprint("app:", tag))
		if errors.As(err, new(*gang.RateLimitError)) && tag >= minLookupsPerMinute {
			break
		}
		if !errors.As(err, new(*gang.RefusedError)) || tag > 10*minLookupsPerMinute {
			t.Fatalf("tag %d: got %v, want a refusal until the rate limit is reached", tag, err)
		}
	}
	o.mustRefuse("other", "app:0", "not found")
}

func TestPullLimits_CachedRefusalExpires(t *testing.T) {
	limits := newPullLimits()
	now := time.Unix(1e9, 0)
	limits.cacheRefusal(now, catalog.Pull{}, "", gang.Refuse("too large"))
	if err := errors.Join(limits.cachedRefusal(now.Add(refusalTTL), catalog.Pull{}, ""), limits.cachedRefusal(now, catalog.Pull{Policy: policy.Images{MaxMiB: 2}}, "")); err != nil {
		t.Errorf("the refusal is still cached after its expiry or a change of policy: %v", err)
	}
}
