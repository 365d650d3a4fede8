package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// showVideo prints a video, followed by showGang's output if the token can see its gang.
func showVideo(t *terminal.Terminal, found lookup.Target, asJSON bool, showGang func() error) error {
	if asJSON {
		t.PrintJSON(found.Video)
		return nil
	}
	fmt.Fprintln(t.Out, display.KeyValues(videoFields(t, *found.Video)))
	t.Section("Moderation", verdictTable(found.Video.Moderation))
	if errors.Is(found.NoSingleGang, lookup.ErrNoGang) {
		t.Section("Gang", "none")
		return nil
	} else if found.NoSingleGang != nil {
		t.Section("Gang", display.CleanLines(found.NoSingleGang.Error()))
		return nil
	}
	fmt.Fprintln(t.Out)
	return showGang()
}

func videoFields(t *terminal.Terminal, v client.Video) [][2]string {
	failure := cmp.Or(v.Error, new(client.VideoError))
	deadline := ""
	if !v.Status.Terminal() {
		deadline = t.FutureTime(v.DeadlineAt * 1000)
	}
	if deadline != "" && v.DeadlineAtRisk {
		deadline += " (at risk)"
	}
	var warnings []string
	for _, w := range v.Warnings {
		warnings = append(warnings, w.Message)
	}
	if v.FramesClassified != nil && !*v.FramesClassified {
		warnings = append(warnings, "No classifier saw its frames.")
	}
	return [][2]string{
		{"Video", v.ID}, {"Stage", string(v.Stage)}, {"Error code", failure.Code}, {"Error", failure.Message}, {"Cause", failure.Cause}, {"Reason", v.Reason},
		{"Warnings", strings.Join(warnings, " ")}, {"Ignored fields", strings.Join(v.IgnoredFields, ", ")}, {"Position", view.PositionText(client.Gang{Position: v.QueuePosition})},
		{"Expected start", t.FutureTime(v.ExpectedStart * 1000)}, {"Expected end", t.FutureTime(v.ExpectedEnd * 1000)}, {"Expected ready", t.FutureTime(v.ExpectedReady * 1000)}, {"Deadline", deadline},
		{"Tenant", v.Tenant}, {"Tier", v.Tier}, {"Model", cmp.Or(v.Version, v.ModelVersion)}, {"Size", v.Size}, {"Seconds", v.Seconds},
		{"Created", t.PastTime(v.CreatedAt * 1000)}, {"First render", firstRenderText(v)},
	}
}

// firstRenderText names the first gang of a video that was rendered again. It returns "" for other videos.
func firstRenderText(v client.Video) string {
	id, isVideoGang := video.FromGangID(gang.ID(v.Gang))
	if !isVideoGang || gang.ID(v.Gang) != id.SecondGangID() {
		return ""
	}
	return fmt.Sprintf("%s, on a rollout's candidate; discarded", id.GangID())
}

// verdictTable lists the moderation checks that flagged a video.
func verdictTable(verdicts []client.Verdict) string {
	rows := [][]string{{"Stage", "Categories", "Scores", "Policy"}}
	for _, v := range verdicts {
		if !v.Flagged {
			continue
		}
		var scores []string
		for _, name := range slices.Sorted(maps.Keys(v.Scores)) {
			scores = append(scores, fmt.Sprintf("%s=%.2f", name, v.Scores[name]))
		}
		rows = append(rows, []string{v.Stage, strings.Join(v.Categories, ", "), strings.Join(scores, ", "), v.Policy})
	}
	if len(rows) == 1 {
		return ""
	}
	return display.Table(rows)
}
