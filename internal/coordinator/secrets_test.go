package coordinator

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

const secretValue = "hf_private"

func specWithSecret() gang.Spec {
	spec := simSpec(8, 8)
	spec.Reuse = gang.ReuseNever
	spec.Overrides = &gang.Overrides{SecretEnv: gang.Secrets{"HF_TOKEN": secretValue}}
	return spec
}

func (w *world) storesSecret(id gang.ID) bool {
	return bytes.Contains(w.kv[gang.SpecKey(id)], []byte(secretValue))
}

func TestSecrets_LastOnlyUntilTheGangEnds(t *testing.T) {
	w := twoFinishedWorld(t, 810)
	id := w.submit(specWithSecret())
	w.restart(2)
	g := w.core.gangs.Get(id)
	if g.Spec().Overrides.ForKeeper().Env["HF_TOKEN"] != secretValue {
		t.Fatal("the secret did not survive a failover")
	}
	shown := fmt.Sprintf("%s %s %+v %#[3]v", gang.Encode(w.statusOf(g, true)), gang.Canonical([]gang.Spec{*g.Spec()}), g.Spec().Overrides)
	if strings.Contains(shown, secretValue) {
		t.Errorf("the secret shows in %s", shown)
	}
	w.until(2, "success", func() bool { return w.ended[id] == gang.Succeeded })
	if w.storesSecret(id) {
		t.Error("Consul still has the secret")
	}
	w.runToSuccess(2)
	w.until(2, "archived", func() bool { return w.core.gangs.Get(id) == nil })
	if got := w.archived[id]; bytes.Contains(gang.Encode(got), []byte(secretValue)) || !slices.Equal(got.Spec.SecretNames(), []string{"HF_TOKEN"}) {
		t.Errorf("archived %s", gang.Encode(got))
	}
}

func TestSecrets_AreErasedAtFailoverIfLeftBehind(t *testing.T) {
	w := twoFinishedWorld(t, 810)
	id := w.submit(specWithSecret())
	stored := w.kv[gang.SpecKey(id)]
	w.until(2, "success", func() bool { return w.ended[id] == gang.Succeeded })
	w.kv[gang.SpecKey(id)] = stored
	w.restart(2)
	w.until(2, "erasure", func() bool { return !w.storesSecret(id) })
}
