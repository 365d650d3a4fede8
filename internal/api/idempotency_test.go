package api

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestIdempotencyKey_IsScopedToTheTenant(t *testing.T) {
	bind := func(tenant, name string) *gang.Submission {
		ctx := rest.WithInfo(t.Context(), &rest.RequestInfo{Caller: auth.Token{Tenant: tenant}})
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/gangs", nil)
		r.Header.Set("Idempotency-Key", "k")
		specs := []gang.Spec{{Name: name}}
		if err := bindIdempotencyKey(r, specs); err != nil {
			t.Fatal(err)
		}
		return specs[0].Submission
	}
	first, retry := bind("acme", "sea"), bind("acme", "sea")
	stored := ganginfo.Status{Spec: &gang.Spec{Derived: gang.Derived{Submission: first}}}
	if retry.Key != first.Key || retry.Digest != first.Digest || !isReplay(stored, retry) || isReplay(stored, first) {
		t.Errorf("first %+v, retry %+v; want the same key and digest, and only the retry to be a replay", first, retry)
	}
	// The key is stored. If its hash changed, a retry across an upgrade would run a second gang.
	if want := "i3ri9IK8KnwdU82ncX4nvw"; first.Key != want { // the first 16 bytes of the SHA-256 of "acme\x00k"
		t.Errorf("the key is %s, want %s", first.Key, want)
	}
	if bind("other", "sea").Key == first.Key {
		t.Error("tenants share a key")
	}
	if bind("acme", "sky").Digest == first.Digest {
		t.Error("different gangs share a digest")
	}
}
