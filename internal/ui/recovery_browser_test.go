//go:build browser

package ui

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/gangd/gangd/internal/ui/uitest"
)

// addCompleted adds a video that has succeeded. The caller holds the lock, or has not opened the page yet.
func (s *fakeServer) addCompleted(prompt string) *fakeVideo {
	v := s.add(object{"prompt": prompt, "status": "completed", "stage": "succeeded"})
	v.fixed = true
	return v
}

// delete removes a video, as another client of the API would.
func (s *fakeServer) delete(v *fakeVideo) {
	s.locked(func() { s.videos = slices.DeleteFunc(s.videos, func(other *fakeVideo) bool { return other == v }) })
}

// freeze makes the server accept requests without answering them, like a stopped process, until thaw is called.
func (s *fakeServer) freeze(t *testing.T) (thaw func()) {
	frozen := make(chan struct{})
	s.locked(func() { s.frozen = frozen })
	thaw = sync.OnceFunc(func() { close(frozen) })
	t.Cleanup(thaw)
	return thaw
}

func awaitCardPart(prompt, selector, text string) uitest.Action {
	return uitest.Until(fmt.Sprintf(`%s?.querySelector(%q)?.textContent.includes(%q)`, uitest.Card(prompt), selector+":not([hidden])", text))
}

func TestPage_DropsVideosThatWereDeletedElsewhere(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	var videos []*fakeVideo
	for i := range 30 {
		videos = append(videos, s.addCompleted(fmt.Sprint("Kite ", i)))
		videos[i].created = time.Now().Add(time.Duration(i-30) * time.Minute)
	}
	do := openPage(t, s)
	do(awaitVisible("#more"), uitest.Click("#more", "Show older videos"), uitest.Until(uitest.Card("Kite 0")), script(`scrollTo(0, document.body.scrollHeight)`))
	for _, i := range []int{29, 15, 1} { // the newest, one on the first page, and one on the second
		s.delete(videos[i])
		// Each round looks at only a few older videos, so the user returns to the page until it is this one's turn.
		do(uitest.Until(`dispatchEvent(new Event("focus")) && !` + uitest.Card(fmt.Sprint("Kite ", i))))
	}
	do(uitest.Until(`document.querySelectorAll("#videos > li").length === 27`))
}

func TestPage_DownloadsUnderThePromptsName(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	s.addCompleted("A white boat, at sunset")
	dir := t.TempDir()
	openPage(t, s)(uitest.DownloadTo(dir), uitest.Press("A white boat, at sunset", "download"))
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		if saved, _ := os.ReadFile(filepath.Join(dir, "a-white-boat-at-sunset.mp4")); bytes.Equal(saved, s.mp4) {
			return
		}
		if time.Now().After(deadline) {
			files, _ := os.ReadDir(dir)
			t.Fatalf("the browser saved %v, want a-white-boat-at-sunset.mp4", files)
		}
	}
}

func TestPage_SaysWhyADownloadFailed(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	kite := s.addCompleted("A kite")
	s.addCompleted("A balloon")
	do := openPage(t, s)
	do(uitest.Until(uitest.Card("A kite")))
	s.locked(func() {
		s.refusals["GET /v1/videos"] = refusal{500, "", ""} // only the download can notice the deletion
		s.refusals["GET /v1/videos/"+kite.id+"/content"] = refusal{502, "cannot read the video from the blob store", ""}
	})
	do(uitest.Press("A kite", "download"), awaitCardPart("A kite", ".trouble", "blob store"), uitest.Absent("[aria-disabled=true]"))
	s.delete(kite)
	do(uitest.Press("A kite", "download"), uitest.Shows("#notice", "has been deleted: A kite"), uitest.Until(`!`+uitest.Card("A kite")),
		uitest.Shot(screenshotDir("recovery"), "deleted"))
}

func TestPage_ReturnsARejectedRequestToTheForm(t *testing.T) {
	s := newFakeServer(t, 50*time.Millisecond)
	s.locked(func() { s.pauses = true })
	picture := filepath.Join(t.TempDir(), "kite.jpg")
	if err := os.WriteFile(picture, s.thumbnail, 0o600); err != nil {
		t.Fatal(err)
	}
	rejectLast := func() {
		s.locked(func() {
			v := s.videos[len(s.videos)-1]
			v.fixed = true
			v.fields["status"] = "failed"
			v.fields["stage"] = "rejected"
			v.fields["error"] = object{"code": "moderation.input.text", "message": "the prompt was rejected by moderation"}
			v.fields["moderation"] = []object{{"flagged": true, "categories": []string{"violence"}}}
		})
	}
	awaitPrompt := func(text string) uitest.Action {
		return uitest.Until(fmt.Sprintf(`document.getElementById("prompt").value === %q`, text))
	}
	do := openPage(t, s)
	do(uitest.Write("A fight"), chromedp.SetUploadFiles(chromedp.ID("input_reference"), []string{picture}), uitest.Submit(), uitest.Until(uitest.Card("A fight")))
	rejectLast()
	do(awaitCardPart("A fight", ".note", "Category: violence."), awaitPrompt("A fight"), awaitText("prompt-error", "violence"),
		uitest.Until(`document.getElementById("input_reference").files[0]?.name === "kite.jpg"`), uitest.Shot(screenshotDir("recovery"), "rejected"))

	// A rejection does not overwrite a new draft, but the card can.
	do(uitest.Write(" at dawn"), uitest.Submit(), uitest.Until(uitest.Card("A fight at dawn")), uitest.Write("A draft"))
	rejectLast()
	do(awaitCardPart("A fight at dawn", ".note", "violence"), awaitPrompt("A draft"), uitest.Press("A fight at dawn", "edit"), awaitPrompt("A fight at dawn"))

	// An earlier video does not get the image that is in the form.
	s.locked(func() {
		v := s.videos[0]
		v.fields["prompt"] = "A duel"
		v.fields["model"] = "wan@b184"
	})
	do(uitest.Until(`dispatchEvent(new Event("focus")) && `+uitest.Card("A duel")), uitest.Press("A duel", "edit"), awaitPrompt("A duel"),
		uitest.Until(`document.getElementById("input_reference").files.length === 0`),
		awaitText("composer-note", "Images were not restored"), awaitText("composer-note", "does not offer wan@b184"))
}

func TestPage_ClearsAnErrorWhenItsFieldChanges(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	s.refusals["POST /v1/videos"] = refusal{400, "the prompt is too long", "prompt"}
	openPage(t, s)(uitest.Write("A kite"), uitest.Submit(), awaitText("prompt-error", "too long"),
		uitest.Write("s"), uitest.Absent("#prompt-error:not([hidden]), [aria-invalid]"))
}

func TestPage_CountsDownToARetry(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	s.refusals["GET /v1/videos"] = refusal{503, "no leader is known", ""}
	s.refusals["POST /v1/videos"] = refusal{503, "no leader is known", ""}
	// The pauses grow, so only a countdown can show 1 s after 2 s.
	countsDown := func(selector string) uitest.Action {
		shows := func(text string) uitest.Action {
			return uitest.Until(fmt.Sprintf(`document.querySelector(%q).textContent.includes(%q)`, selector, text))
		}
		return chromedp.Steps(shows("Retrying in 2\u00a0s"), shows("Retrying in 1\u00a0s"))
	}
	openPage(t, s)(countsDown("#connection"), uitest.Write("A kite"), uitest.Submit(), countsDown("#composer .waiting"), uitest.Shot(screenshotDir("recovery"), "retrying"))
}

func TestPages_NoticeAFrozenAgent(t *testing.T) {
	for page, c := range map[string]struct {
		status string
		live   uitest.Action
	}{
		"/ui/":               {"#connection:not([hidden])", chromedp.Steps(awaitVisible("#empty"), uitest.Absent("#connection:not([hidden])"))},
		"/ui/cluster/shares": {"#session", uitest.Shows("#session", "Live")},
	} {
		t.Run(page, func(t *testing.T) {
			s := newFakeServer(t, time.Hour)
			do := openPage(t, s)
			do(chromedp.Navigate(s.URL+page), c.live)
			thaw := s.freeze(t)
			frozenAt := time.Now()
			do(uitest.Shows(c.status, "Reconnecting"))
			// A request times out after 30 s. The limit is far below that, but leaves a busy machine more than the usual 4 s.
			if took := time.Since(frozenAt); took > 15*time.Second {
				t.Errorf("the page noticed after %s", took)
			}
			t.Logf("noticed after %s", time.Since(frozenAt))
			do(uitest.Shot(screenshotDir("recovery"), "frozen-"+filepath.Base(page)))
			thaw()
			do(c.live)
		})
	}
}

func TestPage_ShowsTheVersionAndIgnoredFields(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	v := s.addCompleted("A kite")
	v.fields["version"] = "wan-2.2@b184c2d09e11"
	v.fields["ignored_fields"] = []string{"cfg", "motion"}
	openPage(t, s)(awaitCardPart("A kite", ".version", "wan-2.2@b184c2d09e11"), awaitCardPart("A kite", ".ignored", "Ignored fields: cfg, motion."),
		uitest.Shot(screenshotDir("recovery"), "version"))
}
