package view

import (
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
)

// HasSteps reports whether the progress includes a number of steps. It includes none for an ordinary program, or for
// a runner before its first report.
func HasSteps(p *client.Progress) bool { return p != nil && p.Steps > 0 }

// ProgressText returns a progress bar with the step, stage, speed and ETA. since is the time since the last step was
// reported, and lets the ETA count down between steps. Without steps, it returns only the stage.
func ProgressText(p client.Progress, since time.Duration, width int) string {
	if !HasSteps(&p) {
		return display.Clean(p.Stage)
	}
	share := min(max(float64(p.Step)/float64(p.Steps), 0), 1)
	filled := int(share * float64(width))
	text := fmt.Sprintf("[%s%s] %3.0f%%", strings.Repeat("#", filled), strings.Repeat(".", width-filled), share*100)
	for _, part := range []string{StepText(&p), p.Stage, speedText(p), etaText(p, since)} {
		if part != "" {
			text += "  " + part
		}
	}
	return display.Clean(text)
}

func speedText(p client.Progress) string {
	switch {
	case p.StepMillis <= 0:
		return ""
	case p.StepMillis < 1000:
		return fmt.Sprintf("%.0f ms/step", p.StepMillis)
	}
	return fmt.Sprintf("%.1f s/step", p.StepMillis/1000)
}

func etaText(p client.Progress, since time.Duration) string {
	stepsLeft := p.Steps - p.Step
	if stepsLeft <= 0 || p.StepMillis <= 0 {
		return ""
	}
	eta := time.Duration(float64(stepsLeft)*p.StepMillis*float64(time.Millisecond)) - since
	return "ETA " + display.Duration(eta)
}
