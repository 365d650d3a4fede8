//go:build browser

package ui

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/gangd/gangd/internal/ui/uitest"
)

// screenshotDir returns the directory for screenshots, or "". Enable them with: SHOTS=DIR go test -tags browser ./internal/ui
func screenshotDir(name string) string {
	if os.Getenv("SHOTS") == "" {
		return ""
	}
	return filepath.Join(os.Getenv("SHOTS"), name)
}

func TestPage_Tour(t *testing.T) {
	s := newFakeServer(t, 10*time.Millisecond)
	s.locked(func() { s.pauses = true }) // a slow browser could otherwise miss the steps, or cancel too late
	resume := chromedp.Func(func(context.Context, *chromedp.Target) error {
		s.locked(func() { s.videos[0].resumed = true })
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := uitest.Tour(ctx, s.URL, "", screenshotDir("tour"), resume); err != nil {
		t.Fatal(err)
	}
}

// browser is shared by all tests. Each test opens its own tab.
var browser context.Context

func TestMain(m *testing.M) {
	ctx, stop := uitest.Browser(context.Background())
	if err := chromedp.Do(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "start Chromium: %v\n", err)
		os.Exit(1)
	}
	browser = ctx
	code := m.Run()
	stop()
	os.Exit(code)
}

// openPage loads the video page in a new tab.
func openPage(t *testing.T, s *fakeServer) func(...uitest.Action) {
	t.Helper()
	return openTab(t, s.URL+"/ui/")
}

// openTab loads a URL in a new tab, and returns a function that runs actions on it. The test fails at the first failed
// action, or at cleanup if the page reported errors.
func openTab(t *testing.T, url string) func(...uitest.Action) {
	t.Helper()
	tab, closeTab := chromedp.NewContext(browser)
	tab, cancel := context.WithTimeout(tab, 45*time.Second)
	t.Cleanup(func() { cancel(); closeTab() })
	pageErrors, err := uitest.Watch(tab)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := pageErrors.Err(); err != nil {
			t.Error(err)
		}
	})
	do := func(steps ...uitest.Action) {
		t.Helper()
		if err := chromedp.Do(tab, steps...); err != nil {
			t.Fatal(err)
		}
	}
	do(uitest.On(uitest.Desktop), chromedp.Navigate(url))
	return do
}

func awaitVisible(selector string) uitest.Action {
	return uitest.Until(fmt.Sprintf(`document.querySelector(%q).checkVisibility()`, selector))
}

func awaitText(id, text string) uitest.Action {
	return uitest.Until(fmt.Sprintf(`document.getElementById(%q).innerText.includes(%q)`, id, text))
}

func TestPage_RetriesWithTheSameIdempotencyKey(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	do := openPage(t, s)
	do(awaitVisible("#empty"), uitest.Shot(screenshotDir("states"), "empty"))
	s.locked(func() { s.dropResponses = 1 })
	do(uitest.Write("A kite"), uitest.Submit(), uitest.Until(uitest.Card("A kite")))
	s.locked(func() {
		if len(s.videos) != 1 || len(s.sentKeys) != 2 || s.sentKeys[0] != s.sentKeys[1] || s.sentKeys[0] == "" {
			t.Errorf("%d videos were created by requests with the keys %q; want one video from two requests with the same key", len(s.videos), s.sentKeys)
		}
	})
	do(uitest.Write("A kite"), uitest.Submit(), uitest.Until(`document.querySelectorAll("#videos > li").length === 2`))
	s.locked(func() {
		if len(s.sentKeys) != 3 || s.sentKeys[2] == s.sentKeys[0] {
			t.Errorf("a second identical request was sent with the keys %q; want a new key", s.sentKeys)
		}
	})
}

func TestPage_ResumesAfterAnOutage(t *testing.T) {
	s := newFakeServer(t, 300*time.Millisecond)
	do := openPage(t, s)
	do(uitest.Write("A kite"), uitest.Submit(), uitest.Until(uitest.Card("A kite")))
	s.locked(func() { s.unavailable = true })
	s.CloseClientConnections()
	do(awaitVisible("#connection"),
		uitest.Write("A balloon"), uitest.Submit(), awaitVisible("#composer .waiting"),
		uitest.Shot(screenshotDir("states"), "away"))
	s.locked(func() { s.unavailable = false })
	do(uitest.Until(uitest.Card("A balloon")), uitest.Play("A kite"), uitest.Until(`!document.getElementById("connection").checkVisibility()`))
}

func TestPage_ShowsErrorsNextToTheirFields(t *testing.T) {
	for _, tc := range []struct {
		refusal
		place string
	}{
		{refusal{400, "the prompt names a person", "prompt"}, "prompt-error"},
		{refusal{400, "size 1280x720 is not offered any more", "size"}, "size-error"},
		{refusal{429, "the budget of today is used up", ""}, "composer-error"},
		{refusal{500, "", ""}, "composer-error"},
		{refusal{400, "metadata has no room", "metadata.key"}, "composer-error"},
	} {
		s := newFakeServer(t, time.Hour)
		s.refusals["POST /v1/videos"] = tc.refusal
		want := "500"
		if tc.message != "" {
			want = strings.ToUpper(tc.message[:1]) + tc.message[1:] + "."
		}
		openPage(t, s)(uitest.Write("A kite"), uitest.Submit(), awaitText(tc.place, want), uitest.Shot(screenshotDir("states"), "refused-"+tc.param),
			uitest.Until(`document.getElementById("prompt").value === "A kite"`),
			uitest.Until(fmt.Sprintf(`%q === "composer-error" || document.activeElement.id + "-error" === %[1]q`, tc.place)))
	}
}

func TestPage_LimitsEventStreams(t *testing.T) {
	s := newFakeServer(t, 150*time.Millisecond)
	for i := range 100 {
		s.add(object{"prompt": fmt.Sprintf("Kite %d", i)}).fixed = true
	}
	do := openPage(t, s)
	// The videos start only now: a slow browser would otherwise find them all finished.
	do(uitest.Until(`document.querySelectorAll("#videos > li").length === 20`))
	s.locked(func() {
		for _, v := range s.videos {
			v.fixed = false
			v.created = time.Now()
		}
	})
	more := `document.querySelector("#more button")`
	for shown := 20; shown < 100; shown += 20 {
		do(uitest.Until(fmt.Sprintf(`document.querySelectorAll("#videos > li").length === %d`, shown)), uitest.Until(more+`.matches(":enabled")`),
			chromedp.Evaluate[chromedp.Void](more+`.click()`))
	}
	do(uitest.Until(`document.querySelectorAll("[data-stage=succeeded]").length === 100`), uitest.Until(`!`+more+`.checkVisibility()`))
	s.locked(func() {
		if s.maxStreams > 4 || s.maxStreams == 0 {
			t.Errorf("%d streams were open at once, want 1 to 4", s.maxStreams)
		}
	})
}

func TestPage_RemixAndDelete(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	first := s.add(object{"prompt": "A kite", "status": "completed", "stage": "succeeded"})
	first.fixed = true
	do := openPage(t, s)
	do(uitest.Press("A kite", "again"), chromedp.Evaluate[chromedp.Void](`document.activeElement.select()`), chromedp.KeyEvent("A red kite"), uitest.Shot(screenshotDir("states"), "again"), uitest.Submit(),
		uitest.Until(uitest.Card("A red kite")),
		uitest.Press("A kite", "delete"), uitest.Press("A kite", "keep"),
		uitest.Press("A kite", "delete"), uitest.Shot(screenshotDir("states"), "sure"), uitest.Press("A kite", "sure"),
		uitest.Until(`!`+uitest.Card("A kite")))
	s.locked(func() {
		if slices.Contains(s.videos, first) || len(s.videos) != 1 {
			t.Errorf("there are %d videos, want the new one alone", len(s.videos))
		}
	})
}

func TestPage_RefreshesExpiredLinks(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	s.add(object{"prompt": "A kite", "status": "completed", "stage": "succeeded"}).fixed = true
	do := openPage(t, s)
	do(uitest.Until(uitest.Card("A kite") + `?.querySelector("video").src`))
	s.locked(func() { s.signature++ })
	do(chromedp.Evaluate[chromedp.Void](`{ const now = Date.now; Date.now = () => now() + 3600e3; }`), uitest.Play("A kite"))
}

func TestPage_UploadsImageIfTheModelTakesOne(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	picture := filepath.Join(t.TempDir(), "kite.jpg")
	if err := os.WriteFile(picture, s.thumbnail, 0o600); err != nil {
		t.Fatal(err)
	}
	choose := func(model string) uitest.Action {
		return chromedp.Evaluate[chromedp.Void](`{ const m = document.getElementById("model"); m.value = "` + model + `"; m.dispatchEvent(new Event("change")); }`)
	}
	do := openPage(t, s)
	do(uitest.Write("A kite"), chromedp.SetUploadFiles(chromedp.ID("input_reference"), []string{picture}),
		uitest.Until(`document.querySelector("#picture img").naturalWidth > 0`), uitest.Shot(screenshotDir("states"), "picture"),
		uitest.Submit(), uitest.Until(uitest.Card("A kite")),
		choose("hunyuan-1.5"), uitest.Until(`!document.getElementById("picture").checkVisibility() && document.getElementById("seconds").value === "5"`))
	s.locked(func() {
		if got := s.videos[0].fields; got["input_reference"] != "kite.jpg" || got["seconds"] != "4" {
			t.Errorf("the server received %v, want the image and a duration of 4 s", got)
		}
	})
}

func TestPage_EscapesMarkup(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	hostile := `</span><img src=x onerror="document.title='broken'"><script>document.title='broken'</script>`
	s.add(object{"prompt": hostile, "model": hostile, "reason": hostile})
	openPage(t, s)(uitest.Until(uitest.Card(hostile)), uitest.Until(`document.querySelectorAll("#videos img, #videos script").length === 0 && document.title !== "broken"`))
}

func TestPage_DescribesEveryStateAndFitsEveryScreen(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	soon := time.Now().Add(3 * time.Minute).Unix()
	for _, fields := range []object{
		{"status": "failed", "stage": "expired", "prompt": "Fog rolls over a pine forest", "error": object{"code": "expired", "message": "it was not made within the 10 minutes that were asked for"}},
		{"status": "failed", "stage": "cancelled", "prompt": "Paper boats on a canal", "error": object{"code": "cancelled", "message": "it was cancelled"}},
		{"status": "failed", "stage": "rejected", "prompt": "A politician dances", "error": object{"code": "moderation.input.text", "message": "the prompt names a living person"}},
		{"status": "failed", "stage": "failed", "prompt": "Rain on a tin roof", "error": object{"code": "runner", "message": "the runner ended with exit code 1 in step 12: out of GPU memory"}},
		{"status": "completed", "stage": "succeeded", "prompt": "A lighthouse from last month", "expires_at": 1},
		{"prompt": "Waves break over a lighthouse gallery while a storm comes in from the west; the lamp turns slowly, gulls hold against the wind, and the camera rises from the rocks to the lantern room", "status": "completed", "stage": "succeeded"},
		{"prompt": "A heron lands on a frozen lake at dawn, filmed from just above the ice", "status": "completed", "stage": "succeeded"},
		{"stage": "publishing", "prompt": "Steam over a noodle stand at night"},
		{"stage": "running", "step": 19, "steps": 30, "expected_end_at": soon, "prompt": "A tram climbs a steep street in the snow"},
		{"stage": "scheduled", "prompt": "Dust in a beam of projector light", "expected_start_at": soon},
		{"status": "queued", "stage": "queued", "queue_position": 4, "expected_start_at": soon, "prompt": "Wheat field from above, one red umbrella", "reason": "waits for 8 GPUs of one node: 3 gangs are ahead"},
	} {
		s.add(fields).fixed = true
	}
	do := openPage(t, s)
	do(uitest.Write("A kite"), awaitText("estimate", "About 3\u00a0min on 8 GPUs for $0.12"))
	for prompt, words := range map[string]string{
		"Fog rolls over a pine forest":             "Deadline exceeded",
		"Paper boats on a canal":                   "Cancelled",
		"A politician dances":                      "The prompt names a living person.",
		"Rain on a tin roof":                       "out of GPU memory.",
		"A lighthouse from last month":             "Files expired",
		"A tram climbs a steep street in the snow": "Step 19 of 30",
		"Wheat field from above, one red umbrella": "Position 4 in the queue",
	} {
		do(uitest.Until(fmt.Sprintf(`%s?.textContent.includes(%q)`, uitest.Card(prompt), words)))
	}
	for name, screen := range map[string]uitest.Screen{"light": uitest.Desktop, "dark": uitest.Night, "phone": uitest.Phone, "wide": {Width: 2200, Height: 1200}} {
		do(uitest.On(screen), uitest.Until(`document.documentElement.scrollWidth <= innerWidth`), uitest.Shot(screenshotDir("states"), name))
	}
	do(uitest.On(uitest.Phone), chromedp.Evaluate[chromedp.Void](`document.querySelector(".reel").scrollIntoView()`), uitest.Shot(screenshotDir("states"), "phone-reel"),
		uitest.On(uitest.Desktop), chromedp.Evaluate[chromedp.Void](`scrollTo(0, 700)`), uitest.Shot(screenshotDir("states"), "light-below"))
}

func TestPage_FormatsValues(t *testing.T) {
	do := openPage(t, newFakeServer(t, time.Hour))
	for expression, want := range map[string]string{
		`duration(0)`:     "1\u00a0s",
		`duration(89)`:    "89\u00a0s",
		`duration(155.1)`: "3\u00a0min",
		`duration(7260)`:  "2\u00a0h\u00a01\u00a0min",
		`money({amount: "0.1200", currency: "USD"})`:      "$0.12",
		`money({amount: "0.0012", currency: "EUR"})`:      "€0.0012",
		`money({amount: "3.5", currency: "GPU minutes"})`: "3.5 GPU minutes",
		`sentence("")`:       "",
		`sentence("it is")`:  "It is.",
		`sentence("Is it?")`: "Is it?",
		`stage({stage: "queued", queue_position: 1})`:                                           "Next in the queue",
		`stage({stage: "scheduled"})`:                                                           "Scheduled",
		`stage({stage: "thinking", status: "in_progress"})`:                                     "In progress",
		`failure({stage: "cancelled", status: "failed", error: {message: "it was cancelled"}})`: "",
		`fileName({prompt: "Ein Käfer, ../../läuft!"})`:                                         "ein-käfer-läuft.mp4",
		`fileName({prompt: "…", id: "video_1"})`:                                                "video_1.mp4",
	} {
		do(chromedp.Func(func(ctx context.Context, page *chromedp.Target) error {
			in := `import("/ui/words.js").then(({ duration, money, failure, sentence, stage, fileName }) => ` + expression + `)`
			got, err := chromedp.Evaluate[string](in, chromedp.EvalAwaitPromise)(ctx, page)
			if got != want {
				t.Errorf("%s: %q, want %q", expression, got, want)
			}
			return err
		}))
	}
}
