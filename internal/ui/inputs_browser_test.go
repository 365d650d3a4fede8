//go:build browser

package ui

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/ui/uitest"
)

// fakeServerWithInputs offers a model with an input of each type. Its run time is two seconds a step.
func fakeServerWithInputs(t *testing.T, requiresImage bool) *fakeServer {
	s := newFakeServer(t, time.Hour)
	s.extraModels = []client.Model{{
		ID: "ltx", Sizes: []string{"1280x720", "720x1280"}, Seconds: []string{"2"}, Tiers: []string{"production"}, FPS: []int{24, 16}, MaxPromptBytes: 4096,
		TakesImage: true, RequiresImage: requiresImage,
		Inputs: []client.ModelInput{
			{Name: "guidance_scale", Type: client.InputNumber, Min: new(0.0), Max: new(10.0), Default: json.RawMessage("4")},
			{Name: "num_inference_steps", Type: client.InputInteger, Min: new(4.0), Max: new(60.0), Default: json.RawMessage("30"), AffectsPrice: true},
			{Name: "lora", Type: client.InputChoice, Choices: []string{"anime", "film"}},
			{Name: "loop", Type: client.InputBoolean, Default: json.RawMessage("true")},
			{Name: "audio_prompt", Type: client.InputText, Description: "what is heard"},
			{Name: "last_frame", Type: client.InputImage},
		},
	}}
	s.estimate = func(request object) client.Estimate {
		steps, _ := request["num_inference_steps"].(float64)
		e := client.Estimate{RunSeconds: 2 * steps, Cost: client.Amount{Amount: "0.1200", Currency: "USD"}}
		if request["input_reference"] != nil {
			e.Size = "720x1280"
		}
		return e
	}
	return s
}

// setField changes a control of the form as a user does.
func setField(name, value string) uitest.Action {
	return chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`{ const f = document.getElementById("composer").elements.namedItem(%q); f.value = %q;
		for (const type of ["input", "change"]) f.dispatchEvent(new Event(type, { bubbles: true })); }`, name, value))
}

func create(prompt string) uitest.Action {
	return chromedp.Steps(uitest.Write(prompt), uitest.Submit(), uitest.Until(uitest.Card(prompt)))
}

func (s *fakeServer) checkRequests(t *testing.T, want ...object) {
	t.Helper()
	s.locked(func() {
		var got []object
		for _, v := range s.videos {
			got = append(got, v.fields)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("requests:\n%v\nwant:\n%v", got, want)
		}
	})
}

func TestInputs_AreShownEstimatedAndSent(t *testing.T) {
	s := fakeServerWithInputs(t, false)
	do := openPage(t, s)
	do(uitest.Write("A kite"), awaitText("estimate", "About 60\u00a0s"), awaitText("inputs", "0 to 10, default 4."), awaitText("inputs", "Affects time and price."),
		setField("num_inference_steps", "10"), awaitText("estimate", "About 20\u00a0s"), uitest.Shot(screenshotDir("states"), "inputs"),
		setField("guidance_scale", "11"), uitest.Submit(), uitest.Until(`document.activeElement.matches("[name=guidance_scale]:invalid")`),
		setField("guidance_scale", "0"), setField("fps", "16"), setField("loop", "false"), setField("audio_prompt", "wind"),
		uitest.Submit(), uitest.Until(uitest.Card("A kite")))

	s.locked(func() { s.refusals["POST /v1/videos"] = refusal{400, "the LoRA is no longer offered", "lora"} })
	do(setField("lora", "film"), uitest.Write("A boat"), uitest.Submit(), awaitText("input-lora-error", "no longer offered"))
	s.locked(func() { clear(s.refusals) })
	do(setField("model", "hunyuan-1.5"), uitest.Absent("#inputs *"), setField("prompt", ""), create("A boat"))

	s.checkRequests(t,
		object{"prompt": "A kite", "model": "ltx", "size": "1280x720", "seconds": "2", "tier": "production", "fps": "16",
			"guidance_scale": 0.0, "num_inference_steps": 10.0, "loop": false, "audio_prompt": "wind"},
		object{"prompt": "A boat", "model": "hunyuan-1.5", "size": "1280x720", "seconds": "5", "tier": "production"})
}

func TestInputs_ImageDecidesTheSizeUnlessPicked(t *testing.T) {
	s := fakeServerWithInputs(t, true)
	s.extraModels[0].FPS = []int{24}
	s.extraModels[0].Inputs = s.extraModels[0].Inputs[5:]
	file := filepath.Join(t.TempDir(), "kite.jpg")
	if err := os.WriteFile(file, s.thumbnail, 0o600); err != nil {
		t.Fatal(err)
	}
	attach := func(id string) uitest.Action { return chromedp.SetUploadFiles(chromedp.ID(id), []string{file}) }
	openPage(t, s)(uitest.Write("A kite"), uitest.Submit(), uitest.Until(`document.activeElement.matches("#input_reference:invalid")`),
		attach("input_reference"), attach("input-last_frame"), awaitText("estimate", "at 720\u00a0×\u00a01280"), uitest.Submit(), uitest.Until(uitest.Card("A kite")),
		setField("size", "1280x720"), attach("input_reference"), create("A boat"))
	s.checkRequests(t,
		object{"prompt": "A kite", "model": "ltx", "seconds": "2", "tier": "production", "input_reference": "kite.jpg", "last_frame": "kite.jpg"},
		object{"prompt": "A boat", "model": "ltx", "seconds": "2", "tier": "production", "input_reference": "kite.jpg", "size": "1280x720"})
}

func TestCard_ShowsInputsAndTheExactSeed(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	s.add(object{"prompt": "A kite", "seed": 9223372036854775807, "seed_string": "9223372036854775807", "num_frames": 49, "fps": 24,
		"inputs": object{"guidance_scale": 0, "loop": false}})
	openPage(t, s)(uitest.Click("#videos", ""), uitest.Shows("dl", "9223372036854775807"), uitest.Shows("dl", "49 at 24 fps"),
		uitest.Shows("dl", "Guidance scale\n0\nLoop\nNo"))
}
