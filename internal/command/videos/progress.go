package videos

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
)

// barWidth is the number of characters in the progress bar.
const barWidth = 20

// progressText returns a bar for a batch of total jobs, followed by what its furthest unfinished video is doing.
func progressText(total int, c counts, followed map[*job]client.Video, now time.Time) string {
	percents := 100 * (c.saved + c.failed)
	var furthest *job
	for j, video := range followed {
		percents += video.Progress
		if furthest == nil || cmp.Or(video.Progress-followed[furthest].Progress, furthest.line-j.line) > 0 {
			furthest = j
		}
	}
	percent := min(max(percents/total, 0), 100)
	filled := percent * barWidth / 100
	text := fmt.Sprintf("[%s%s] %3d%%", strings.Repeat("#", filled), strings.Repeat(".", barWidth-filled), percent)
	if total > 1 {
		text += fmt.Sprintf("  %d/%d saved, %d submitted", c.saved, total, c.submitted)
	}
	if furthest == nil {
		return text
	}
	video := followed[furthest]
	switch {
	case total == 1:
		text += "  " + activityOf(video) + readyIn(video, now)
	case video.Reason != "":
		text += "  " + activityOf(video)
	}
	return display.Clean(text)
}

// activityOf says what is happening to a video, or why it waits.
func activityOf(video client.Video) string {
	switch {
	case video.Status == client.VideoCompleted:
		return "downloading"
	case video.Reason != "" && video.QueuePosition > 0:
		return fmt.Sprintf("%s, at position %d", video.Reason, video.QueuePosition)
	case video.Reason != "":
		return video.Reason
	case video.Stage == client.StageRunning && video.Steps > 0:
		return fmt.Sprintf("step %d/%d", video.Step, video.Steps)
	}
	return string(video.Stage)
}

// readyIn returns the time until a video should be completed, or "" if that is unknown or has passed.
func readyIn(video client.Video, now time.Time) string {
	left := time.Unix(video.ExpectedReady, 0).Sub(now).Round(time.Second)
	if video.ExpectedReady == 0 || left <= 0 {
		return ""
	}
	return "  ETA " + left.String()
}
