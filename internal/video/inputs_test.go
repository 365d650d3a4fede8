package video

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestFrameCounts_Pad(t *testing.T) {
	for _, c := range []struct {
		formula      string
		frames, want int
	}{{"8n+1", 48, 49}, {"8n + 1", 49, 49}, {"8n+1", 50, 57}, {"4n", 1, 4}, {"4n", 8, 8}, {"16n+17", 2, 17}} {
		if counts, ok := ParseFrameCounts(c.formula); !ok || counts.pad(c.frames) != c.want {
			t.Errorf("%s pads %d to %d, want %d", c.formula, c.frames, counts.pad(c.frames), c.want)
		}
	}
}

func TestModel_SizeForAnImage(t *testing.T) {
	m := Model{Sizes: []Size{{1280, 720}, {832, 480}, {480, 832}, {720, 1280}}}
	for image, want := range map[Size]Size{
		{}: {1280, 720}, {4000, 3000}: {1280, 720}, {832, 480}: {1280, 720}, {500, 500}: {1280, 720}, {3000, 4000}: {480, 832}, {1, 9000}: {480, 832},
	} {
		if got, err := m.chooseSize(&Request{ImageSize: image}); got != want {
			t.Errorf("size for an image of %s = %s, %v; want %s", image, got, err, want)
		}
	}
	if with, without := (&Request{ImageSize: Size{1, 2}}).Sum("a"), new(Request).Sum("a"); with != without {
		t.Error("the image's size changes the sum, so retries across an upgrade would not match")
	}
}

func TestPlan_RefusesInputsInvalidatedByConfigChange(t *testing.T) {
	c := Catalog{Default: "wan-2.2", Models: []Model{testCatalog.Models[0]}}
	c.Models[0].Inputs = []ModelInput{{Name: "a", Param: "a", Type: InputText}, {Name: "b", Param: "b", Type: InputInteger, Max: new(5.0)}}
	for want, r := range map[string]Request{
		"has no such input":    {Texts: map[string]string{"gone": "x"}},
		"must be of type text": {Inputs: map[string]json.RawMessage{"a": []byte(`"unmoderated"`)}},
		"must be at most 5":    {Inputs: map[string]json.RawMessage{"b": []byte("6")}},
	} {
		r.Prompt = "a sea"
		if _, err := c.Plan(&r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestPlan_TextInputsCountTowardsTheRecordLimit(t *testing.T) {
	c := Catalog{Default: "wan-2.2", Models: []Model{testCatalog.Models[0]}}
	c.Models[0].MaxPromptBytes = MaxPromptBytes
	c.Models[0].Inputs = []ModelInput{{Name: "a", Param: "a", Type: InputText}}
	longest := strings.Repeat("a", MaxPromptBytes)
	if _, err := c.Plan(&Request{Prompt: longest, Texts: map[string]string{"a": longest}}); err == nil || !strings.Contains(err.Error(), "encoded request") {
		t.Errorf("Plan = %v, want an error about the size of the encoded request", err)
	}
}

func TestDelete_RemovesInputs(t *testing.T) {
	w := newWorld(t)
	r := request("a", "1", nil)
	r.Request.Texts = map[string]string{"audio": "private words"}
	r.Request.Images = map[string]gang.Artifact{"last": {Key: "private key"}}
	r.Request.Inputs = map[string]json.RawMessage{"lora": []byte(`"private style"`)}
	r.Plan.Inputs = r.Request.Inputs
	id := w.mustCreate(r)
	w.delete(id)
	if !slices.ContainsFunc(w.tasks, func(a Action) bool { _, ok := a.(Erase); return ok }) {
		t.Error("the images are not erased")
	}
	w.step(Erased{ID: id})
	for key, value := range w.kv {
		if bytes.Contains(value, []byte("private")) {
			t.Errorf("%s still has an input: %s", key, value)
		}
	}
}
