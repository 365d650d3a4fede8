//go:build browser

package ui

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/ui/uitest"
)

func awaitCardText(prompt, pattern string) uitest.Action {
	return uitest.Until(fmt.Sprintf(`new RegExp(%q).test(%s?.querySelector(".now").textContent.replace(/\s+/g, " ").trim())`, pattern, uitest.Card(prompt)))
}

func TestWaiting_LongQueue(t *testing.T) {
	s := newFakeServer(t, time.Hour)
	start := time.Now().Add(20 * time.Minute).Unix()
	queue := func(prompt string, position int, start int64) *fakeVideo {
		v := s.add(object{"prompt": prompt, "status": "queued", "stage": "scheduled", "queue_position": position, "expected_start_at": start})
		v.fixed = true
		return v
	}
	for i := range 30 {
		queue(fmt.Sprint("Kite ", i+2), i+2, start)
	}
	loading := queue("Loading", 0, 0)
	loading.fields["reason"] = "loading the model"
	loading.fields["expected_end_at"] = start
	queue("No forecast", 32, 0)
	queue("Soon", 33, start-15*60).fields["reason"] = "waiting for GPUs"
	late := queue("Late", 34, start)
	late.fields["deadline_at_risk"] = true
	late.fields["warnings"] = []object{{"code": "mostly_black", "message": "Mostly black."}}
	s.estimate = func(object) client.Estimate {
		return client.Estimate{RunSeconds: 30, Cost: client.Amount{Amount: "0.1200", Currency: "USD"}, QueuePosition: 35, ExpectedStart: start}
	}
	do := openPage(t, s)
	do(awaitCardText("Kite 31", `^Position 31 in the queue Starts in about (19|20) min\.$`),
		awaitCardText("Loading", `^Loading the model Ready at about`),
		awaitCardText("No forecast", `^Position 32 in the queue No start time is known yet\.$`),
		awaitCardText("Soon", `s\. Waiting for GPUs\.$`),
		awaitCardText("Late", `before its deadline`),
		uitest.Until(uitest.Card("Late")+`.querySelector(".warnings:not([hidden])")?.textContent === "Mostly black."`),
		uitest.Write("A boat"), awaitText("estimate", "(position 35)"), uitest.Shot(screenshotDir("states"), "queue"))

	// The countdown needs no updates from the server.
	s.locked(func() { s.refusals["GET /v1/videos"] = refusal{503, "no leader is known", ""} })
	note := uitest.Card("Soon") + `.querySelector(".note").textContent`
	do(chromedp.Evaluate[chromedp.Void](`void (window.before = `+note+`)`), uitest.Until(note+` !== before`))

	// A wrong local clock is corrected by the next response, which also moves the queue.
	do(chromedp.Evaluate[chromedp.Void](`{ const now = Date.now; Date.now = () => now() + 3600e3; }`))
	s.locked(func() { clear(s.refusals); late.fields["queue_position"] = 3 })
	do(chromedp.Evaluate[chromedp.Void](`void dispatchEvent(new Event("online"))`), awaitCardText("Late", `^Position 3 in the queue Starts in about (19|20) min`))
	s.locked(func() {
		if s.maxStreams != 1 {
			t.Errorf("%d streams were open at once, want one, for the video that is loading", s.maxStreams)
		}
	})
}
