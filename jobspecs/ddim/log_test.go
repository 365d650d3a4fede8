package main

import (
	"log"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
)

func TestRun_DoesNotLogThePrompt(t *testing.T) {
	t.Setenv("PATH", "") // a GIF is quicker than ffmpeg
	params := []byte(`{"prompt":"a confidential ball","negative_prompt":"confidential","steps":2,"frames":1,"width":64,"height":64,"clips":2}`)
	orders, err := ordersFor(runner.Attempt{Gang: "sea", Number: 1}, 1, params, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var logged strings.Builder
	p := quietProgram()
	p.log = log.New(&logged, "", 0)
	if _, err := p.Run(t.Context(), orders[0], &recorder{order: orders[0]}); err != nil {
		t.Fatal(err)
	}
	if got := logged.String(); strings.Contains(got, "confidential") || !strings.Contains(got, "unknown prompt words") {
		t.Errorf("logged %q, want only a count of unknown words", got)
	}
}
