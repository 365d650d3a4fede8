package service

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
)

func TestList_FiltersTheArchiveByStatusInFullPages(t *testing.T) {
	runServiceWith(t, func(h *harness) {
		h.machineConfig.MaxEnded = 2
		h.indexedArchive = &archive.Videos{Store: h.blobs}
	}, func(ctx context.Context, h *harness) {
		var ids []video.ID
		for _, prompt := range strings.Fields("a forbidden1 forbidden2 forbidden3 b forbidden4 c d forbidden5") {
			end := video.Succeeded
			if strings.HasPrefix(prompt, "forbidden") {
				end = video.Rejected
			}
			ids = append(ids, h.awaitState(ctx, h.create(ctx, submission(prompt)).ID, end).ID)
		}
		h.until("seven videos are archived", func() bool {
			return !slices.ContainsFunc(ids[:7], func(id video.ID) bool { return h.hasRecord(video.Key(id)) })
		})
		for opts, want := range map[video.ListOptions]string{
			{Status: video.StatusCompleted}: "dcba", {Status: video.StatusCompleted, Oldest: true, Tenant: "a"}: "abcd",
			{Status: video.StatusFailed}: "54321", {Status: video.StatusFailed, Oldest: true}: "12345",
			{Status: video.StatusFailed, Tenant: "b"}: "", {Status: video.StatusInProgress}: "",
		} {
			if got := strings.ReplaceAll(h.listPrompts(ctx, opts, func(video.ID) {}), "forbidden", ""); got != want {
				h.t.Errorf("%+v: got %q, want %q", opts, got, want)
			}
		}
	})
}

type redirectingSender struct{}

func (redirectingSender) Send(context.Context, video.Send) video.SendResult {
	return video.SendResult{Status: 308}
}

func TestWebhooks_ShowsURLsWithoutTheirQuery(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		h.leader().cfg.Sender = redirectingSender{}
		if err := h.leader().Register(ctx, video.Endpoint{ID: "wh_1", Tenant: "a", URL: "https://a.example/all?key=secret", Secrets: []string{"s"}}); err != nil {
			h.t.Fatal(err)
		}
		sub := submission("calm")
		sub.Request.Webhook = "https://a.example/once?key=secret"
		h.awaitState(ctx, h.create(ctx, sub).ID, video.Succeeded)
		webhooks, err := h.leader().Webhooks(ctx, "a")
		var urls []string
		for _, d := range webhooks.Deliveries {
			urls = append(urls, d.URL)
		}
		if err != nil || !slices.Equal(urls, []string{"https://a.example/once", "https://a.example/all"}) {
			h.t.Errorf("delivery URLs = %v, %v; want them without their query", urls, err)
		}
	})
}

func TestService_LogsTheCauseOfAFailure(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		h.faults = []media.Defect{{Text: "The video has no motion."}}
		h.leader().cfg.Log.SetLevel(hclog.Info)
		h.awaitState(ctx, h.create(ctx, submission("calm")).ID, video.Failed)
		h.until("the cause is logged", func() bool { return h.logged(`code=invalid_output cause="The video has no motion."`) })
	})
}
