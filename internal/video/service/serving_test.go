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
	inBubbleWith(t, func(b *bench) {
		b.desk.MaxEnded = 2
		b.indexed = &archive.Videos{Store: b.blobs}
	}, func(ctx context.Context, b *bench) {
		var ids []video.ID
		for _, prompt := range strings.Fields("a forbidden1 forbidden2 forbidden3 b forbidden4 c d forbidden5") {
			end := video.Succeeded
			if strings.HasPrefix(prompt, "forbidden") {
				end = video.Rejected
			}
			ids = append(ids, b.becomes(ctx, b.ask(ctx, sea(prompt)).ID, end).ID)
		}
		b.until("seven are archived", func() bool {
			return !slices.ContainsFunc(ids[:7], func(id video.ID) bool { return b.written(video.Key(id)) })
		})
		for want, prompts := range map[video.Selection]string{
			{Status: video.StatusCompleted}: "dcba", {Status: video.StatusCompleted, Oldest: true, Tenant: "a"}: "abcd",
			{Status: video.StatusFailed}: "54321", {Status: video.StatusFailed, Oldest: true}: "12345",
			{Status: video.StatusFailed, Tenant: "b"}: "", {Status: video.StatusInProgress}: "",
		} {
			if got := strings.ReplaceAll(b.prompts(ctx, want, func(video.ID) {}), "forbidden", ""); got != prompts {
				b.t.Errorf("%+v: got %q, want %q", want, got, prompts)
			}
		}
	})
}

type redirectingMailer struct{}

func (redirectingMailer) Send(context.Context, video.Send) video.SendResult {
	return video.SendResult{Status: 308}
}

func TestMail_ShowsURLsWithoutTheirQuery(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		b.leader().cfg.Mailer = redirectingMailer{}
		if err := b.leader().Register(ctx, video.Endpoint{ID: "wh_1", Tenant: "a", URL: "https://a.example/all?key=secret", Secrets: []string{"s"}}); err != nil {
			b.t.Fatal(err)
		}
		ask := sea("calm")
		ask.Request.Webhook = "https://a.example/once?key=secret"
		b.becomes(ctx, b.ask(ctx, ask).ID, video.Succeeded)
		mail, err := b.leader().Mail(ctx, "a")
		var urls []string
		for _, d := range mail.Deliveries {
			urls = append(urls, d.URL)
		}
		if err != nil || !slices.Equal(urls, []string{"https://a.example/once", "https://a.example/all"}) {
			b.t.Errorf("got %v, %v", urls, err)
		}
	})
}

func TestStudio_LogsTheCauseOfAFailure(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		b.faults = []media.Fault{{Text: "The video has no motion."}}
		b.leader().cfg.Log.SetLevel(hclog.Info)
		b.becomes(ctx, b.ask(ctx, sea("calm")).ID, video.Failed)
		b.until("the cause is logged", func() bool { return b.logged(`code=invalid_output cause="The video has no motion."`) })
	})
}
