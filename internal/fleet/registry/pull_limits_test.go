package registry

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// oversizedImage resolves every tag to one digest, which it refuses to convert.
type oversizedImage struct{ conversions int }

func (*oversizedImage) ResolveFor(context.Context, catalog.Pull) (string, error) {
	return "sha256:" + strings.Repeat("a", 64), nil
}

func (o *oversizedImage) ConvertFor(context.Context, catalog.Pull, func(string) error) error {
	o.conversions++
	return gang.RefuseField("image", "too large")
}

func TestPinImages_LimitsFailedPulls(t *testing.T) {
	f, origin := newFixture(t), new(oversizedImage)
	term, _ := f.r.currentTerm()
	term.tenantImages.cfg.TenantImages, term.conversions.cfg.TenantImages = origin, origin
	pin := func(tenant string, tag int) error {
		_, err := f.r.PinImages(t.Context(), []gang.Spec{{Tenant: tenant, Overrides: &gang.Overrides{Image: fmt.Sprint("app:", tag)}}}, policy.Rules{})
		return err
	}
	for tag := 0; ; tag++ {
		err := pin("acme", tag)
		if errors.As(err, new(*gang.RateLimitError)) && tag >= minLookupsPerMinute {
			break
		}
		if !errors.As(err, new(*gang.RefusedError)) || tag > 10*minLookupsPerMinute {
			t.Fatalf("tag %d: %v", tag, err)
		}
	}
	if err := pin("other", 0); !errors.As(err, new(*gang.RefusedError)) || origin.conversions != 2 {
		t.Errorf("another tenant got %v; %d conversions, want one for each tenant", err, origin.conversions)
	}
}

func TestPullLimits_RefusalEnds(t *testing.T) {
	limits, now := newPullLimits(), time.Unix(1e9, 0)
	limits.refuse(now, catalog.Pull{}, gang.Refuse("too large"))
	if err := errors.Join(limits.refused(now.Add(refusalMemory), catalog.Pull{}), limits.refused(now, catalog.Pull{Policy: policy.Images{MaxMiB: 2}})); err != nil {
		t.Errorf("after the expiry or a change of policy: %v", err)
	}
}
