package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

var errNoGang = errors.New("has no gang")

// isVideoArgument cannot be true for a gang, whose name has no underscore.
func isVideoArgument(arg string) bool { return strings.HasPrefix(arg, "video_") }

// isHidden reports whether an object is missing, or the token may not read it.
func isHidden(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.StatusCode == http.StatusNotFound || e.StatusCode == http.StatusForbidden)
}

// lookupVideo finds a video and its gang. Either can be absent: a viewer may read only the gang,
// a token with the scope "videos" only the video, and a deleted video leaves its gang behind.
func lookupVideo(ctx context.Context, c *client.Client, arg string) (target, error) {
	id, err := video.ParseID(arg)
	if err != nil {
		return target{}, err
	}
	v, videoErr := c.Video(ctx, arg)
	if videoErr != nil && !isHidden(videoErr) {
		return target{}, videoErr
	}
	found := target{id: string(id.GangID())}
	_, err = c.Gang(ctx, found.id)
	switch {
	case videoErr == nil && isNotFound(err):
		found.video, found.unclear = &v, fmt.Errorf("%s %w; its stage is %s", arg, errNoGang, videoOutcome(v))
	case videoErr == nil:
		found.video, found.unclear = &v, err
	case isNotFound(videoErr) && isHidden(err):
		return target{}, fmt.Errorf("video %s not found", arg)
	case isNotFound(err):
		return target{}, fmt.Errorf("%s has no gang, and the video cannot be read: %w", arg, videoErr)
	default:
		found.unclear = err
	}
	return found, nil
}

// videoOutcome is a video's stage, with the reason for it.
func videoOutcome(v client.Video) string {
	why := v.Reason
	if v.Error != nil && v.Stage != client.StageCancelled {
		why = cmp.Or(v.Error.Cause, v.Error.Message)
	}
	if why == "" {
		return string(v.Stage)
	}
	return fmt.Sprintf("%s: %s", v.Stage, clean(why))
}

func (t *terminal) printVideoLine(v client.Video) {
	fmt.Fprintln(t.out, v.ID, videoOutcome(v))
}

// showVideo prints a video, followed by showGang's output if the token can see its gang.
func (t *terminal) showVideo(found target, asJSON bool, showGang func() error) error {
	if asJSON {
		t.printJSON(found.video)
		return nil
	}
	fmt.Fprintln(t.out, keyValues(t.videoFacts(*found.video)))
	t.section("Moderation", verdictTable(found.video.Moderation))
	if errors.Is(found.unclear, errNoGang) {
		t.section("Gang", "none")
		return nil
	} else if found.unclear != nil {
		t.section("Gang", cleanLines(found.unclear.Error()))
		return nil
	}
	fmt.Fprintln(t.out)
	return showGang()
}

func (t *terminal) videoFacts(v client.Video) [][2]string {
	failure := cmp.Or(v.Error, new(client.VideoError))
	deadline := ""
	if !v.Status.Terminal() {
		deadline = t.ahead(v.DeadlineAt * 1000)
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
		{"Warnings", strings.Join(warnings, " ")}, {"Position", positionText(client.Gang{Position: v.QueuePosition})},
		{"Expected start", t.ahead(v.ExpectedStart * 1000)}, {"Expected end", t.ahead(v.ExpectedEnd * 1000)}, {"Expected ready", t.ahead(v.ExpectedReady * 1000)}, {"Deadline", deadline},
		{"Tenant", v.Tenant}, {"Tier", v.Tier}, {"Model", v.ModelVersion}, {"Size", v.Size}, {"Seconds", v.Seconds},
		{"Created", t.moment(v.CreatedAt * 1000)},
	}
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
	return table(rows)
}

// cancelVideos reports a video that has already finished in its result, as CancelMany does for gangs.
// Queued videos go first, so that they do not start on the GPUs of the others.
func cancelVideos(ctx context.Context, c *client.Client, videos []client.Video) (client.CancelResults, error) {
	var done client.CancelResults
	for _, queued := range []bool{true, false} {
		for _, v := range videos {
			if (v.Status == client.VideoQueued) != queued {
				continue
			}
			after, err := c.CancelVideo(ctx, v.ID)
			switch {
			case client.ErrorCode(err) == client.CodeEnded:
				done.Results = append(done.Results, client.CancelResult{ID: v.ID, Code: client.CodeEnded, Error: err.Error()})
			case err != nil:
				return done, err
			default:
				done.Results = append(done.Results, videoCancelResult(after))
			}
		}
	}
	return done, nil
}

func videoCancelResult(v client.Video) client.CancelResult {
	if v.Stage == client.StageCancelled {
		return client.CancelResult{ID: v.ID, State: client.Cancelled}
	}
	return client.CancelResult{ID: v.ID, State: client.Stopping}
}

func (t *terminal) cancelVideo(ctx context.Context, c *client.Client, id string, asJSON bool) int {
	v, err := c.CancelVideo(ctx, id)
	if err != nil {
		return t.fail(ctx, err)
	}
	if asJSON {
		return t.printJSON(v)
	}
	t.printCancelled(videoCancelResult(v))
	return exitOK
}
